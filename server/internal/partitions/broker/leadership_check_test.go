package broker

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestIsolatedLeader isolates a leader: its answer about the end of a partition would send consumers back that have read on
// from its successor.
func TestIsolatedLeader(t *testing.T) {
	for _, test := range []struct {
		name string
		ask  func(n *testNode, p *Partition, epoch int32) error
	}{
		{"fetch beyond the end", func(n *testNode, p *Partition, _ int32) error {
			result := n.Fetch(context.Background(), &FetchRequest{MaxBytes: 1 << 20, MaxWait: time.Second, MinBytes: 1, Partitions: []FetchPartition{
				{Partition: p, Offset: 7, LeaderEpoch: -1, MaxBytes: 1 << 20},
			}})
			defer result.Release()
			return result.Partitions[0].Err
		}},
		{"end of its epoch", func(n *testNode, p *Partition, epoch int32) error {
			_, err := n.OffsetForLeaderEpoch(context.Background(), nil, p, -1, epoch)
			return err
		}},
		{"latest offset", func(n *testNode, p *Partition, _ int32) error {
			_, err := n.ListOffsets(context.Background(), nil, p, TimestampLatest)
			return err
		}},
		{"offset at a time", func(n *testNode, p *Partition, _ int32) error {
			_, err := n.ListOffsets(context.Background(), nil, p, time.Now().Add(time.Hour).UnixMilli())
			return err
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, nil)
				c.create("t", 1)
				old := c.leader("t", 0)
				p := old.partition("t", 0)
				old.mustProduce(p, testBatch{values: []string{"a", "b"}})
				_, epoch := old.Leader(p.ID())
				if err := test.ask(old, p, epoch); err != nil && !errors.Is(err, apierr.ErrOffsetOutOfRange) {
					t.Fatalf("of a leader: %v", err)
				}
				for _, n := range c.nodes {
					if n != old {
						c.pipes.Block(fmt.Sprintf("n%d", old.id), fmt.Sprintf("n%d", n.id))
						c.pipes.Block(fmt.Sprintf("n%d", n.id), fmt.Sprintf("n%d", old.id))
					}
				}
				if err := test.ask(old, p, epoch); !errors.Is(err, apierr.ErrNotLeader) {
					t.Errorf("of a leader that is cut off: %v", err)
				}
			})
		})
	}
}
