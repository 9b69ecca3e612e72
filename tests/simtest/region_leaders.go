package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// withCalmRegions names the scenario in which a cluster with regions has an hour without faults.
const withCalmRegions = "regions-calm"

const (
	// homeWithin is how soon the leaders must return. It includes the pause of a node that could not read an entry.
	homeWithin = 90 * time.Second
	// balancedWithin is how long leaders may move on purpose after an episode.
	balancedWithin = 3 * time.Minute
)

// health is the part of /v1/cluster/health that the checks of regions use.
type health struct {
	Status, Summary string
	Nodes           []struct {
		Node                         int32
		RoundTripSeconds, LagSeconds *float64
	}
	Shards []struct {
		Leader int32
		Term   uint64
	}
}

func (r *run) health(ctx context.Context) (h health, err error) {
	o := &operator{run: r, cluster: r.cluster}
	err = o.callRoute(ctx, http.MethodGet, hostOf(r.cluster.machines[0].id), "/v1/cluster/health", &h)
	return h, err
}

// pinsLeaders reports whether the run sets leader.racks, as most clusters with regions do.
func (r *run) pinsLeaders() bool {
	return r.cluster.regions != nil && rand.New(rand.NewPCG(r.Seed, 1001)).IntN(4) > 0
}

// pinLeaders sets leader.racks, which needs the newest feature level and a registered node in the region.
func (r *run) pinLeaders(ctx context.Context, region string) error {
	ctx, cancel := context.WithTimeout(ctx, recoverWithin)
	defer cancel()
	return r.work.withKafka(func(c *kgo.Client) error {
		return retry(ctx, func() error {
			altered, err := kadm.NewClient(c).AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "leader.racks", Value: &region}})
			if err == nil && altered[0].Err != nil {
				err = fmt.Errorf("set leader.racks: %w: %s", altered[0].Err, altered[0].ErrMessage)
			}
			return err
		})
	})
}

// awaitLeaders waits until every shard has a leader in one of the regions.
func (r *run) awaitLeaders(ctx context.Context, within time.Duration, regions ...string) error {
	limited, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return retry(limited, func() error {
		h, err := r.health(ctx)
		for number, s := range h.Shards {
			if s.Leader < 0 || !slices.Contains(regions, r.cluster.regionOf(s.Leader)) {
				return fmt.Errorf("after %v, node %d leads shard %d instead of one in %v: %s", within, s.Leader, number, regions, h.Summary)
			}
		}
		return err
	})
}

// idle lets the time between two episodes pass. A cluster with regions must bring its leaders home, and then
// hold no election. Leaders that gather move at any time, so their terms tell nothing.
func (r *run) idle(ctx context.Context, duration time.Duration) error {
	end := time.Now().Add(duration)
	if r.pinsLeaders() {
		if err := r.awaitLeaders(ctx, homeWithin, homeRegion); err != nil {
			return err
		}
	}
	if r.cluster.regions == nil || r.cluster.gathersLeaders || time.Until(end) < balancedWithin {
		time.Sleep(time.Until(end))
		return nil
	}
	time.Sleep(balancedWithin)
	calm := time.Until(end)
	r.Calm += calm
	return r.expectNoElection(ctx, calm)
}

// keepRegionsCalm takes its layout from the seed. Its load is light and steady, so the leaders gather once and stay.
func (r *run) keepRegionsCalm(ctx context.Context) error {
	layout := layouts[r.Seed%uint64(len(layouts))]
	r.logEvent("the regions have %v nodes", layout)
	r.cluster = newRegionalCluster(layout, 3, r.cluster.logger)
	r.cluster.gathersLeaders = true
	r.work = r.cluster.NewWorkload(NewHistory(), r.Seed)
	err := errors.Join(r.cluster.AwaitQuiescence(), r.work.Create(ctx))
	if err == nil && r.pinsLeaders() {
		err = r.pinLeaders(ctx, homeRegion)
	}
	if err != nil {
		return err
	}
	r.work.startPlain()
	time.Sleep(balancedWithin)
	r.Calm += time.Hour
	err = r.expectNoElection(ctx, time.Hour)
	r.work.Stop()
	r.Acks, r.Reads, r.Appends = r.work.history.Counts()
	r.Violations = append(r.Violations, r.cluster.Problems()...)
	return errors.Join(err, r.cluster.StopAll())
}

func (r *run) expectNoElection(ctx context.Context, duration time.Duration) error {
	before, err := r.health(ctx)
	if err != nil {
		return err
	}
	time.Sleep(duration)
	after, err := r.health(ctx)
	if err == nil && !slices.Equal(before.Shards, after.Shards) {
		err = fmt.Errorf("an election without faults: the leaders and terms %v became %v", before.Shards, after.Shards)
	}
	return err
}
