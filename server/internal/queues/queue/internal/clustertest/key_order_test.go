package clustertest

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/client"
)

func TestOrderedBacklogStopsOnlyItsOwnTopic(t *testing.T) {
	withQueue(t, 3, []string{"share.key.order.enable=true"}, func(f *fixture) {
		f.check(f.client.CreateTopics(f.t.Context(), client.Topic{Name: "other", Partitions: 1}))
		f.send("a1")
		f.expect("a1")
		leader := f.leader()
		f.Stop(leader)
		f.Start(leader)
		f.status()
		results, err := f.admin.UpdatePartitions(f.t.Context(), 2, "missing", topic, "other")
		f.check(err)
		for name, want := range map[string]error{"missing": kerr.UnknownTopicOrPartition, topic: kerr.PolicyViolation, "other": nil} {
			if got := results[name].Err; !errors.Is(got, want) {
				t.Errorf("%s: got %v, want %v", name, got, want)
			}
		}
	})
}
