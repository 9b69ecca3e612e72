package bench

import (
	"context"
	"runtime"

	"github.com/stela-db/stela/client"
)

// replayPasses is how often a client reads the topic again. One pass is too short for the kernel's
// count of the nodes' CPU time, which has steps of 10 ms.
const replayPasses = 5

// replay measures the first read of all events, as other peers do, and then compares franz-go with
// the Go client on equally warm nodes.
func (r *run) replay(ctx context.Context, c *Cluster, topic string) error {
	if err := r.read(ctx, c, topic, partReplay); err != nil {
		return err
	}
	err := r.replayAgain(ctx, c, partFranzGo, func(m *meter) error { return consume(ctx, c, topic, m, func(float64) {}) })
	// This program has only this build's Go client, whose cost says nothing about the baseline's.
	if err != nil || r.peer.Name == peerBaseline {
		return err
	}
	return r.replayAgain(ctx, c, partGoClient, func(m *meter) error { return replayWithGoClient(ctx, c, topic, m) })
}

func (r *run) replayAgain(ctx context.Context, c *Cluster, part string, pass func(*meter) error) error {
	runtime.GC() // One client must not pay for the other's garbage.
	f, err := r.measure(ctx, c, func(m *meter) error {
		for done := range replayPasses {
			r.reportProgress(part, float64(done)/replayPasses)
			if err := pass(m); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	f.part = part
	return r.report(f)
}

// replayWithGoClient does what consume does, including the connection, with client.Replay.
func replayWithGoClient(ctx context.Context, c *Cluster, topic string, m *meter) error {
	cl, err := client.New(client.Config{Brokers: c.Brokers})
	if err != nil {
		return err
	}
	defer cl.Close()
	ends, err := cl.EndOffsets(ctx, topic)
	if err != nil {
		return err
	}
	var records, bytes int64
	err = cl.Replay(ctx, client.ReplayRequest{To: ends, Visit: func(record client.Record) error {
		records++
		bytes += int64(len(record.Value))
		return nil
	}})
	m.records.Add(records)
	m.bytes.Add(bytes)
	return err
}
