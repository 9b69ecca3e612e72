package diskspace

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
)

// Borrow is Reserve for records that must be stored before retention can remove others. If a disk is
// full, it lends them a part of the reserve. The caller must call done once the write has an outcome,
// because the next loan waits until the disks show this one. done does not block.
func (m *Monitor) Borrow(ctx context.Context, now time.Time, bytes int) (done func(), err error) {
	full := m.Reserve(now, bytes)
	if full == nil {
		return func() {}, nil
	}
	select {
	case m.loan <- struct{}{}:
	case <-ctx.Done():
		return nil, full
	}
	done = func() { <-m.loan }
	if int64(bytes) > m.lendableBytes(ctx) {
		done()
		return nil, full
	}
	return done, nil
}

// lendableBytes returns this node's share of what the fullest disk can lend, since all nodes may borrow
// at once. A connected node that does not respond, or that runs an earlier release, lends nothing.
func (m *Monitor) lendableBytes(ctx context.Context) int64 {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	nodes := []int32{m.config.Node}
	for _, peer := range m.config.Replication.Peers() {
		if peer.Connected && m.config.Replication.Membership().DependsOn(peer) {
			nodes = append(nodes, peer.Node)
		}
	}
	lendable := make([]int64, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		if node == m.config.Node {
			lendable[i] = m.config.Log.LendableBytes()
			continue
		}
		calls.Go(func() { // It ends with ctx.
			response, err := m.config.Replication.Call(ctx, node, kinds.CallDiskLoan, nil)
			if err == nil && len(response) == 8 {
				lendable[i] = int64(binary.LittleEndian.Uint64(response))
			}
		})
	}
	calls.Wait()
	return slices.Min(lendable) / int64(len(nodes))
}

func (m *Monitor) handleLoan(context.Context, int32, []byte) ([]byte, error) {
	return binary.LittleEndian.AppendUint64(nil, uint64(m.config.Log.LendableBytes())), nil
}
