package coordinator

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// TestExpressionCache: matches are remembered until topics change, and expressions that would take too long are refused.
func TestExpressionCache(t *testing.T) {
	machine := meta.New(meta.Config{Node: 1, Nodes: 1})
	cache := &expressionCache{}
	now := func() topics { return topics{view: machine.View(), expressions: cache} }
	create := func(names ...string) {
		t.Helper()
		request := &meta.CreateTopics{}
		for _, name := range names {
			topic := meta.CreateTopic{Name: name, Partitions: 2, ReplicationFactor: -1}
			if meta.IsInternal(name) {
				topic = meta.NewInternalTopic(name)
			}
			request.Topics = append(request.Topics, topic)
		}
		records, _, err := machine.Handle(time.Now(), request)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range records {
			if err := machine.Replay(r, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	check := func(expression, want string) {
		t.Helper()
		cache.refresh(now())
		for range 2 { // the second time from memory
			got, err := now().Match(expression)
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("%s matches %v, %v, wanted %s", expression, got, err, want)
			}
		}
	}
	create("orders", "orders-eu", "payments", "__consumer_offsets")
	check("orders", "orders")
	check("orders|pay.*", "orders payments")
	check("(?i)ORDERS.*", "orders orders-eu")
	check(".*", "__consumer_offsets orders orders-eu payments")
	create("orders-us")
	check("orders.*", "orders orders-eu orders-us")
	check(".*", "__consumer_offsets orders orders-eu orders-us payments")
	for _, expression := range []string{"(", `\1`, strings.Repeat("a", 5000), "(.{1000}){1000}", strings.Repeat("x{1000}", 100)} {
		if _, err := now().Match(expression); !errors.Is(err, group.ErrInvalidExpression) {
			t.Errorf("%.20s: %v", expression, err)
		}
	}
	partitions := now().Partitions("payments")
	if name, index, ok := now().Find(partitions[1]); len(partitions) != 2 || name != "payments" || index != 1 || !ok {
		t.Errorf("partitions %v: %s, %d, %t", partitions, name, index, ok)
	}
	if _, _, ok := now().Find(999); ok || now().Knows(999) || !now().Knows(partitions[0]) || now().Partitions("unknown") != nil {
		t.Error("what does not exist is found")
	}
}
