package broker

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestGroupReadsABusyTopicOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rounds, topicBytes = 300, 300 * 12 * 4 << 10
		h := newMixedHistory(t, 0, 12)
		h.write(rounds)
		want := h.fetchAll(h.partitionsOf("clicks"))
		readInGroup := func(share int) func() {
			return func() {
				var got []byte
				for member := range slices.Chunk(h.partitionsOf("clicks"), share) {
					got = append(got, h.fetchAll(member)...)
				}
				if !bytes.Equal(got, want) {
					t.Error("the group got other batches than a single consumer")
				}
			}
		}

		h.wantCost("six members", diskCost{topicBytes * 5 / 4, rounds / 8}, readInGroup(2))
		if cost, _ := h.disk.measure(func() { h.fetchAll(h.partitionsOf("clicks")) }); cost.bytes > 0 {
			t.Errorf("reading the topic again took %+v", cost)
		}
		// The first member looks like a lone reader. This disk then counts a read for each gap between its pages.
		h.wantCost("twelve members", diskCost{topicBytes * 3 / 2, 2*rounds + rounds/8}, readInGroup(1))

		h.readBytes = 4 << 20
		h.wantCost("six members without memory for the topic", diskCost{topicBytes * 5 / 4, 6 * rounds}, readInGroup(2))
	})
}

// The operator has asked to spare the disk, and a member would have to wait for the bytes of all others.
func TestLimitedConsumersDoNotReadWidely(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newMixedHistory(t, 0, 12)
		h.write(300)
		h.catchUp = "10000000"
		h.restart()
		h.produceSteadily(t, h.partition("es", 0), 2)
		h.catchUpRate() // The measurement of the producers starts here.
		time.Sleep(2 * time.Second)

		wanted := len(h.fetchAll(h.partitionsOf("clicks")[:2]))
		if loaded := h.log.Stats().Extents.Bytes; wanted == 0 || loaded > int64(wanted) {
			t.Errorf("a consumer of %d bytes loaded %d", wanted, loaded)
		}
	})
}
