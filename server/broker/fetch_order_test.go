package broker

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/bubble"
)

const pacedFetches = 200

// newWideFetch creates a topic with many partitions, and returns a request for all of them.
func newWideFetch(t *testing.T) (*testNode, *FetchRequest) {
	const partitions = 50
	c := newTestCluster(t, 1, nil)
	c.create("t", partitions)
	request := &FetchRequest{MaxWait: time.Second, MinBytes: 1, MaxBytes: 16 << 20}
	for i := range int32(partitions) {
		request.Partitions = append(request.Partitions, FetchPartition{Partition: c.leader("t", i).partition("t", i), MaxBytes: 2 << 20})
	}
	return c.leader("t", 0), request
}

// timesServed repeats a request with the smallest allowance, and counts for each partition the answers that have its records.
func (n *testNode) timesServed(t *testing.T, request *FetchRequest) []int {
	served := make([]int, len(request.Partitions))
	for range pacedFetches {
		request.Pacer = &FetchPacer{rate: 1 << 20, next: time.Now()}
		result := n.Fetch(t.Context(), request)
		for i, got := range result.Partitions {
			served[i] += min(1, got.Bytes())
		}
		result.Release()
	}
	return served
}

// TestPacedFetchServesAllPartitions has a client that never changes the order of its partitions, most of which are idle.
func TestPacedFetchServesAllPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, request := newWideFetch(t)
		n.mustProduce(n.partition("t", 2), testBatch{values: []string{"the newest of its partition, but on the disk"}})
		n.fill(n.partition("t", 0), 4<<20)
		n.fill(n.partition("t", 1), 4<<20)
		n.mustProduce(n.partition("t", 3), testBatch{values: []string{"in memory"}})
		served := n.timesServed(t, request)
		if min(served[0], served[1], served[2]) < pacedFetches/8 || served[0]+served[1] != pacedFetches || served[3] != pacedFetches {
			t.Errorf("of %d answers, %v had records of the partitions", pacedFetches, served[:4])
		}
	})
}

func TestPacedFetchServesAnOversizedFirstBatch(t *testing.T) {
	for name, bytesOnDisk := range map[string][2]int{"from the disk": {4 << 20, 0}, "from memory": {0, 4 << 20}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n, request := newWideFetch(t)
				for i, bytes := range bytesOnDisk {
					n.fill(request.Partitions[i].Partition, bytes)
				}
				for _, requested := range request.Partitions {
					n.mustProduce(requested.Partition, testBatch{values: []string{"new"}})
				}
				request.Partitions[0].MaxBytes = 10
				if served := n.timesServed(t, request)[0]; served != pacedFetches {
					t.Errorf("%d of %d answers had the batch", served, pacedFetches)
				}
			})
		})
	}
}
