package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// TestTopicsByExpression: an expression must match the whole name, and internal topics are matched like others.
func TestTopicsByExpression(t *testing.T) {
	machine := meta.New(meta.Config{Node: 1, Nodes: 1})
	create := &meta.CreateTopics{Topics: []meta.CreateTopic{meta.NewInternalTopic("__consumer_offsets")}}
	for _, name := range []string{"orders", "orders-v2"} {
		create.Topics = append(create.Topics, meta.CreateTopic{Name: name, Partitions: 1, ReplicationFactor: -1})
	}
	records, _, err := machine.Handle(time.Unix(0, 0), create)
	if err != nil {
		t.Fatal(err)
	}
	for _, record := range records {
		if err := machine.Replay(record, nil); err != nil {
			t.Fatal(err)
		}
	}
	for expression, want := range map[string][]string{
		"orders":     {"orders"},
		"orders.*":   {"orders", "orders-v2"},
		".*o[rf].*s": {"__consumer_offsets", "orders"},
		"order":      nil,
	} {
		if got, err := (topics{view: machine.View()}).matchAll(expression); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s matches %q, wanted %q: %v", expression, got, want, err)
		}
	}
}
