package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// produceSteadily writes so many MiB a second until the test ends.
func (n *testNode) produceSteadily(t *testing.T, p *Partition, mebibytes float64) {
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() { // ends with the test
		defer close(done)
		ticker := time.NewTicker(time.Second / 16)
		defer ticker.Stop()
		batch := testBatch{values: []string{strings.Repeat("x", int(mebibytes*(1<<20)/16))}}
		for t.Context().Err() == nil {
			if r := n.produce(p, batch); r.Err != nil {
				t.Error(r.Err)
			}
			<-ticker.C
		}
	}()
}

// TestFetchPacing reads 16 MiB, 4 MiB at a time, and compares the virtual time that the fetches
// take. The last response is not paid for.
func TestFetchPacing(t *testing.T) {
	const ms, batches = time.Millisecond, 64
	for _, test := range []struct {
		name           string
		rate           string
		ingest         float64 // MiB a second
		tail           int64
		maxWait, pause time.Duration
		least, most    time.Duration
	}{
		{name: "the configured rate", rate: "11534336", ingest: 2, maxWait: time.Second, least: 950 * ms, most: 1100 * ms},
		{name: "four times the producers", rate: "1", ingest: 2, maxWait: time.Second, least: 1250 * ms, most: 1550 * ms},
		{name: "the default", rate: "0", ingest: 2, maxWait: time.Second},
		{name: "a short wait", rate: "1", ingest: 2, maxWait: 50 * ms, least: 1250 * ms, most: 1550 * ms},
		{name: "no wait", rate: "1", ingest: 2},
		{name: "no limit", rate: "-1", ingest: 2, maxWait: time.Second},
		{name: "slow producers", rate: "1", ingest: 0.5, maxWait: time.Second},
		{name: "records in memory", rate: "1", ingest: 2, tail: 128 << 20, maxWait: time.Second},
		{name: "a slow consumer", rate: "1", ingest: 2, maxWait: time.Second, pause: 600 * ms},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1, func(c *testConfig) {
					c.tail, c.settings.BrokerConfigs = max(c.tail, test.tail), map[string]string{meta.KeyFetchCatchUpRate: test.rate}
				})
				c.create("t", 2)
				n := c.leader("t", 0)
				old := n.partition("t", 0)
				for range batches {
					n.mustProduce(old, testBatch{values: []string{strings.Repeat("x", 256<<10)}})
				}
				n.produceSteadily(t, n.partition("t", 1), test.ingest)
				n.catchUpRate() // the measurement of the producers starts here
				time.Sleep(2 * time.Second)

				request := &FetchRequest{MaxWait: test.maxWait, MinBytes: 1, MaxBytes: 4<<20 + 4096, Pacer: new(FetchPacer)}
				fetches, waited := 0, time.Duration(0)
				for offset := record.Offset(0); offset < batches && waited <= test.most; {
					request.Partitions = []FetchPartition{{Partition: old, Offset: offset, MaxBytes: request.MaxBytes}}
					start := time.Now()
					result := n.Fetch(t.Context(), request)
					took, got := time.Since(start), result.Partitions[0]
					if waited += took; took > test.maxWait {
						t.Errorf("a fetch took %v", took)
					}
					if len(got.Batches) == 0 && got.Err == nil && took > 0 && took == test.maxWait {
						continue
					}
					fetches++
					if len(got.Batches) == 0 || record.Batch(got.Batches[0]).BaseOffset() != offset {
						t.Fatalf("no batch at offset %d: %v", offset, got.Err)
					}
					_, offset = measureBatches(got.Batches[len(got.Batches)-1])
					result.Release()
					time.Sleep(test.pause)
				}
				if waited < test.least || waited > test.most || fetches != 4 {
					t.Errorf("%d fetches waited for %v, want %v to %v", fetches, waited, test.least, test.most)
				}
			})
		})
	}
}

func TestFetchOverItsLimitGetsRecordsFromMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 2)
		n := c.leader("t", 0)
		old, recent := n.partition("t", 0), n.partition("t", 1)
		n.fill(old, 4<<20)
		n.mustProduce(recent, testBatch{values: []string{"in memory"}})
		request := &FetchRequest{
			MaxWait: time.Second, MinBytes: 1, MaxBytes: 16 << 20, Pacer: &FetchPacer{next: time.Now().Add(2 * time.Second)},
			Partitions: []FetchPartition{{Partition: old, MaxBytes: 10}, {Partition: recent, MaxBytes: 1 << 20}},
		}
		for _, fromDisk := range []bool{false, true} {
			result := n.Fetch(t.Context(), request)
			if got := result.Partitions; (got[0].Bytes() > 0) != fromDisk || got[1].Bytes() == 0 {
				t.Errorf("got %d bytes from the disk (wanted: %t) and %d from memory", got[0].Bytes(), fromDisk, got[1].Bytes())
			}
			result.Release()
		}
	})
}

// A consumer reaches its rate even if each fetch has a high fixed cost.
func TestFetchPacerCountsTheTimeOfReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate, bytes = 400 << 20, 16 << 20
		var pacer FetchPacer
		total, start := 0, time.Now()
		for range 1000 {
			pacer.wait(t.Context(), time.Second)
			time.Sleep(10*time.Millisecond + time.Duration(bytes)) // 1 GB a second
			pacer.charge(bytes, func() float64 { return rate })
			total += bytes
		}
		if share := float64(total) / time.Since(start).Seconds() / rate; share < 0.98 || share > 1.02 {
			t.Errorf("read at %.2f times the rate", share)
		}
	})
}
