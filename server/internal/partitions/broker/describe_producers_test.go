package broker

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestProducersOfEveryReplica(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"x", "y"}, producer: 7, sequence: 0})
		time.Sleep(time.Second)
		for _, node := range c.nodes {
			producers, err := node.Producers(node.partition("t", 0))
			if err != nil || len(producers) != 1 || producers[0].ID != 7 || producers[0].LastSequence != 1 || producers[0].TransactionStart != -1 {
				t.Errorf("node %d: %+v, %v", node.id, producers, err)
			}
		}
	})
}
