package topiccmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/transfer"
	"github.com/stela-db/stela/server/imports"
	"github.com/stela-db/stela/server/offline"
)

// partitionsPerRequest keeps a query within the limit for a request's head.
const partitionsPerRequest = 250

// repeatErasures asks the cluster what it has erased since the backup, so that those bytes never reach a node.
func (c *topicRestore) repeatErasures(ctx context.Context, from *offline.Reader, name, backedUp string) error {
	return withTransfer(ctx, c.Globals, func(cluster *transfer.Cluster) error {
		id, err := cluster.Library.ClusterID(ctx)
		if err != nil {
			return err
		}
		return from.RepeatErasures(ctx, name, func(stored offline.Stored) (*imports.Erasures, error) {
			live, err := cluster.Identify(ctx, stored.Name)
			if err != nil && stored.Name == name { // The user may be unable to describe the original of a copy.
				return nil, err
			}
			// Only an event store has erasures, but an ordinary topic may have been converted before its deletion.
			isDeleted, isNeeded := live.ID != stored.ID && id == backedUp, stored.EventStore || err == nil && live.EventStore
			found, needs := &imports.Erasures{}, "the HTTP API (--http) of an upgraded node"
			switch {
			case err != nil:
				needs = "Describe on that topic, which is the original of this copy"
			case isNeeded || isDeleted && (!c.BrokersNamed || c.HTTPNamed):
				err = c.askErasures(ctx, cluster, stored, isDeleted, found)
			}
			switch {
			case err == nil:
			case !isNeeded || c.withErased:
				cluster.Note("events that the cluster has erased in topic %s may return: %v", stored.Name, err)
			default:
				return nil, command.WithHint(fmt.Errorf("ask which events of topic %s are erased: %w", stored.Name, err),
					"nothing was restored; this needs %s, and --with-erased goes on without it", needs)
			}
			return found, nil
		})
	})
}

func (c *topicRestore) askErasures(ctx context.Context, cluster *transfer.Cluster, stored offline.Stored, isDeleted bool, found *imports.Erasures) error {
	queries := []string{fmt.Sprintf("id=%x", stored.ID[:])}
	if isDeleted {
		for numbers := range slices.Chunk(slices.Sorted(maps.Keys(stored.Partitions)), partitionsPerRequest) {
			var list []string
			for _, number := range numbers {
				list = append(list, fmt.Sprintf("%d:%d", number, stored.Partitions[number]))
			}
			queries = append(queries, "deleted="+strings.Join(list, ","))
		}
	}
	for _, query := range queries {
		body, err := c.callAPI(ctx, cluster, http.MethodGet, "/v1/topics/"+url.PathEscape(stored.Name)+"/erasures?"+query, nil)
		if cli.HTTPStatus(err) == http.StatusNotFound {
			err = errors.New("the node runs an older release")
		}
		var more imports.Erasures
		if err == nil {
			err = json.Unmarshal(body, &more)
		}
		if err != nil {
			return err
		}
		for hash, before := range more.Streams {
			found.AddStream(hash, before)
		}
		found.Records = append(found.Records, more.Records...)
	}
	return nil
}
