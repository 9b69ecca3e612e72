package diskspace

import (
	"context"
	"slices"
	"sync"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
)

// Pressure asks the connected nodes, and returns the pressure on the fullest disk. Only leaders can
// free shared segments, so they have to act for their followers.
func (m *Monitor) Pressure(ctx context.Context) log.Pressure {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	own, peers := m.config.Log.Pressure(), m.config.Replication.Peers()
	levels := make([]log.Pressure, len(peers))
	var calls sync.WaitGroup
	for i, peer := range peers {
		if !peer.Connected || !m.config.Replication.Membership().DependsOn(peer) {
			continue
		}
		calls.Go(func() { // ends with ctx
			if response, err := m.config.Replication.Call(ctx, peer.Node, kinds.CallDiskPressure, nil); err == nil && len(response) > 0 {
				levels[i] = min(log.Pressure(response[0]), log.DiskExhausted)
			} else if own == log.DiskFull { // Its disk is probably as full, and may have nothing to lend.
				levels[i] = log.DiskExhausted
			}
		})
	}
	calls.Wait()
	return slices.Max(append(levels, own))
}

func (m *Monitor) handlePressure(context.Context, int32, []byte) ([]byte, error) {
	return []byte{byte(m.config.Log.Pressure())}, nil
}
