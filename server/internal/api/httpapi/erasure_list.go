package httpapi

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/imports"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/security/access"
)

// list lists what a restore has to erase in a topic from a backup. That is what the cluster has
// erased in the topic itself, in its restored copies, and in a later topic with its name.
func (h *erasureHandler) list(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "id", "deleted")
	if err != nil {
		return badRequest("%v", err)
	}
	if err := cmp.Or(h.broker.CheckQuorum(), h.broker.ConfirmMetadata(r.Context)); err != nil {
		return definite(err)
	}
	view, original := h.broker.View(), imports.Original{Name: r.Variable("topic")}
	if id, err := hex.DecodeString(query["id"]); err == nil && len(id) == len(original.ID) {
		original.ID = record.TopicID(id)
	} else if query["id"] != "" {
		return badRequest("id %q: wanted the 32 hexadecimal digits of a topic's id", truncate(query["id"]))
	} else if live := view.TopicByName(original.Name); live != nil {
		original.ID = live.ID
	}
	found := imports.Erasures{Streams: map[string]int64{}, Records: []imports.ErasedRecord{}}
	if query["deleted"] != "" {
		err = h.addFormerErasures(r, &found, query["deleted"])
	} else {
		err = h.addLiveErasures(r, &found, view, original)
	}
	if err != nil {
		return err
	}
	return respondValue(r, found)
}

func (h *erasureHandler) addLiveErasures(r *httpserver.Request, found *imports.Erasures, view *meta.View, original imports.Original) error {
	for topic := range view.Topics() {
		origin := topic.Configs[meta.KeyCopyOrigin]
		if !topic.Options.EventStore || topic.Name != original.Name && !strings.Contains(origin, `"`+original.String()+`"`) {
			continue
		}
		for number := range int32(len(topic.Partitions)) {
			p, err := h.broker.PartitionOf(topic, number)
			if err != nil {
				return definite(err)
			}
			erased, err := p.Erased(r.Context)
			if err != nil {
				return definite(err)
			}
			if topic.ID != original.ID && origin == "" { // Its streams began anew, so the original's events are all older.
				for hash := range erased.Streams {
					erased.Streams[hash] = imports.WholeStream
				}
			}
			addErased(found, number, erased)
		}
	}
	return nil
}

// addFormerErasures takes partitions as NUMBER:NUMBER_IN_CLUSTER. The cluster has forgotten the name of
// their topic, so a permission on a name cannot cover them.
func (h *erasureHandler) addFormerErasures(r *httpserver.Request, found *imports.Erasures, partitions string) error {
	if err := h.guard.checkClient(r, access.Describe, access.TheCluster); err != nil {
		return err
	}
	for text := range strings.SplitSeq(partitions, ",") {
		var number int32
		var id record.Partition
		if _, err := fmt.Sscanf(text, "%d:%d", &number, &id); err != nil {
			return badRequest("deleted %q: wanted a partition's numbers in its topic and in the cluster, such as 0:17", truncate(text))
		}
		erased, err := h.broker.FormerErasures(id)
		if err != nil {
			return definite(err)
		}
		addErased(found, number, erased)
	}
	return nil
}

func addErased(found *imports.Erasures, partition int32, erased layout.Erased) {
	for hash, before := range erased.Streams {
		found.AddStream(hex.EncodeToString(hash[:]), before)
	}
	for _, r := range erased.Records {
		found.Records = append(found.Records, imports.ErasedRecord{Partition: partition, Offset: int64(r.Offset), Timestamp: r.Timestamp})
	}
}
