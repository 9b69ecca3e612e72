package broker

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	scatteredRounds   = 96
	scatteredRunBytes = 16 << 10
)

// scatteredHistory returns a node with empty caches whose small topic fills several windows.
func scatteredHistory(t *testing.T, configs ...string) *mixedHistory {
	h := newMixedHistory(t, 1, configs...)
	for round := range scatteredRounds {
		for i, p := range h.partitionsOf("es") {
			value := fmt.Sprintf("%-*s", scatteredRunBytes, fmt.Sprintf("value-%d-%d.", i, round))
			h.mustProduce(p, testBatch{key: []byte(h.keys[i]), values: []string{value}})
			h.mustProduce(h.partition("clicks", 0), testBatch{values: []string{strings.Repeat("c", 5*scatteredRunBytes)}})
		}
	}
	h.restart()
	return h
}

func (d *meteredDisk) readsSoFar() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cost.reads
}

func TestOnlyTheFirstResponseWaitsForTheDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := scatteredHistory(t)
		plain := h.newConsumer(h.partitionsOf("es"))
		plain.request.Ahead = nil
		want, _ := h.disk.measure(func() {
			for more := true; more; {
				_, more = plain.fetch()
			}
		})
		h.restart()
		ahead := h.newConsumer(h.partitionsOf("es"))
		var sizes, waits []int
		cost, _ := h.disk.measure(func() {
			for more := true; more; ahead.request.Ahead.Load(h.Broker) {
				var size int
				before := h.disk.readsSoFar()
				size, more = ahead.fetch()
				sizes, waits = append(sizes, size>>20), append(waits, h.disk.readsSoFar()-before)
			}
		})
		if !slices.Equal(sizes, []int{1, 3, 1}) || !slices.Equal(waits, []int{firstWindowBytes / scatteredRunBytes, 0, 0}) {
			t.Errorf("responses of %v MiB waited for %v reads", sizes, waits)
		}
		if cost.reads > want.reads || cost.bytes > want.bytes || !slices.EqualFunc(ahead.batches, plain.batches, bytes.Equal) {
			t.Errorf("reading ahead took %+v instead of %+v, or changed the batches", cost, want)
		}
		if ahead.request.Ahead.window != 0 {
			t.Error("the consumer has caught up, but its reading ahead goes on")
		}
	})
}

func TestReadAheadIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := scatteredHistory(t)
		for _, test := range []struct {
			name               string
			minBytes, maxBytes int
			cached             bool
			response, reads    int // in runs
		}{
			{"by the window", 1, 16 << 20, false, 64, 256},
			{"by the consumer's limit", 1, 256 << 10, false, 15, 16},
			{"but not below the consumer's minimum", 3 << 20, 16 << 20, false, 192, 192},
			{"to nothing for cached records", 1, 16 << 20, true, 252, 0},
		} {
			h.disk.measure(func() {
				if test.cached {
					h.fetchAll(h.partitionsOf("es"))
				}
				c := h.newConsumer(h.partitionsOf("es"))
				c.request.MinBytes, c.request.MaxBytes = test.minBytes, test.maxBytes
				size, _ := c.fetch()
				before := h.log.Stats().PlannedReads
				c.request.Ahead.Load(h.Broker)
				c.request.Ahead.Load(h.Broker)
				if reads := int(h.log.Stats().PlannedReads - before); size/(scatteredRunBytes+64) != test.response || reads != test.reads {
					t.Errorf("%s: %d reads ahead of a response of %d bytes", test.name, reads, size)
				}
			})
		}
	})
}

func (n *testNode) nextRun(p *FetchPartition) index.Run {
	runs, err := n.index.Runs(p.Partition.ID(), p.Offset, 1, nil)
	if err != nil || len(runs) == 0 {
		n.cluster.t.Fatalf("no run at offset %d: %v", p.Offset, err)
	}
	return runs[0]
}

// Each change comes after the first response, either before or after the next one is loaded.
func TestRecordsChangeDuringReadAhead(t *testing.T) {
	for _, test := range []struct {
		name    string
		configs []string
		change  func(*mixedHistory)
	}{
		{"relocated", nil, func(h *mixedHistory) {
			h.cluster.remove("clicks")
		}},
		{"compacted", nil, func(h *mixedHistory) {
			change := meta.ChangeConfigs{Resource: meta.Resource{Type: meta.ResourceTopic, Name: "es"}}
			for pair := range slices.Chunk(compactedTopic, 2) {
				change.Changes = append(change.Changes, meta.ConfigChange{Name: pair[0], Value: &pair[1]})
			}
			if _, err := h.controller.Submit(h.cluster.t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{change}}); err != nil {
				h.cluster.t.Fatal(err)
			}
		}},
		{"erased", []string{"eventstore.enable", "true"}, func(h *mixedHistory) {
			h.cluster.erase(h.keys[0], scatteredRounds/2)
			h.cluster.awaitErased(h.keys[0], "value-0-20.")
		}},
	} {
		for _, loadFirst := range []bool{true, false} {
			t.Run(fmt.Sprint(test.name, loadFirst), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					h := scatteredHistory(t, test.configs...)
					c := h.newConsumer(h.partitionsOf("es"))
					if c.fetch(); loadFirst {
						c.request.Ahead.Load(h.Broker)
					}
					before := h.nextRun(&c.request.Partitions[0])
					test.change(h)
					h.cluster.within(10*time.Minute, "a rewrite", func() error { return errorUnless(h.nextRun(&c.request.Partitions[0]) != before) })
					time.Sleep(time.Minute)
					c.request.Ahead.Load(h.Broker)

					fresh := h.newConsumer(h.partitionsOf("es"))
					copy(fresh.request.Partitions, c.request.Partitions)
					clear(c.batches)
					if got, want := c.finish(), fresh.finish(); len(got) == 0 || !bytes.Equal(got, want) {
						t.Errorf("the consumer got %d bytes that differ from the %d of a new one", len(got), len(want))
					}
				})
			})
		}
	}
}

func TestTopicIsDeletedDuringReadAhead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := scatteredHistory(t)
		c := h.newConsumer(h.partitionsOf("es"))
		c.fetch()
		c.request.Ahead.Load(h.Broker)
		c.fetch()
		h.cluster.remove("es")
		time.Sleep(time.Minute)
		before := h.log.Stats().PlannedReads
		c.request.Ahead.Load(h.Broker)
		result := h.Fetch(t.Context(), &c.request)
		defer result.Release()
		if err := result.Partitions[0].Err; result.bytes() > 0 || !errors.Is(err, apierr.ErrUnknownTopicOrPartition) || h.log.Stats().PlannedReads != before {
			t.Errorf("a deleted topic was loaded, or served %d bytes: %v", result.bytes(), err)
		}
	})
}
