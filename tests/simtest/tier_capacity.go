package simtest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server"
)

const (
	// withTierCapacity runs only if it is named, because it takes as long as a seed and has no random part.
	withTierCapacity = "tier-capacity"

	smallDisk = 256 << 20
	// readerBudget is by how much the heap may grow during a cold replay: one node's cache and free frames.
	readerBudget = 384 << 20
	// localBytes is the size of the local record that follows each tiered one.
	localBytes = 2 << 10
)

// exceedDisks writes ten times the size of the disks, and reads it back. Only the pressure on the disks makes
// records due, and a local topic has records in every segment.
func (r *run) exceedDisks(ctx context.Context) error {
	const records = 10 * smallDisk / fillerBytes
	c := NewCluster(3, 1, r.cluster.logger.With("cluster", "small"))
	store := &sparseStore{store: newObjectStore(r.Seed)}
	for _, m := range c.machines {
		m.disk.volume.capacity = smallDisk
		m.flags = func(config *server.Config) { config.Tier = server.Tier{Location: "tier", Store: store} }
	}
	r.Faults[withTierCapacity]++
	w := c.NewWorkload(nil, 0)
	if err := errors.Join(c.AwaitQuiescence(), w.overfill(ctx, records)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	before := liveHeap()
	for topic, size := range map[string]int{archiveTopic: fillerBytes, workTopic: localBytes} {
		want := make([]byte, size)
		err := w.readRange(ctx, topic, 0, records, func(r *kgo.Record) error {
			if binary.BigEndian.PutUint64(want, uint64(r.Offset)); !bytes.Equal(r.Value, want) {
				return fmt.Errorf("LOST: offset %d of topic %s has changed", r.Offset, topic)
			}
			if r.Offset%(records/10) == 0 && liveHeap() > before+readerBudget {
				return fmt.Errorf("the replay of %d MiB takes %d MiB of memory", r.Offset*int64(size)>>20, (liveHeap()-before)>>20)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	addCounts(r.Tier, store.store.copy().counts)
	r.Violations = append(r.Violations, c.Problems()...)
	return c.StopAll()
}

func (w *Workload) overfill(ctx context.Context, records uint64) error {
	c := w.stela()
	defer c.Close()
	if err := c.CreateTopics(ctx, client.Topic{Name: workTopic, Partitions: 1},
		client.Topic{Name: archiveTopic, Partitions: 1, Configs: map[string]string{"remote.storage.enable": "true"}}); err != nil {
		return err
	}
	return w.withKafka(func(k *kgo.Client) error {
		value := make([]byte, fillerBytes)
		for i := range records {
			binary.BigEndian.PutUint64(value, i)
			stuck := time.AfterFunc(readyTimeout, k.Close) // An idempotent producer ignores the end of a context.
			err := k.ProduceSync(ctx, &kgo.Record{Topic: archiveTopic, Value: value}, &kgo.Record{Topic: workTopic, Value: value[:localBytes]}).FirstErr()
			if stuck.Stop(); err != nil {
				return fmt.Errorf("disks of %d MiB take only %d MiB: %w", smallDisk>>20, i*fillerBytes>>20, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	}, kgo.RetryBackoffFn(func(int) time.Duration { return time.Second }))
}

func liveHeap() uint64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// A sparseStore keeps the content of objects in files whose zeros take no memory. Only GetRange reads it.
type sparseStore struct {
	storeClient

	files sync.Map // of *inode, by key
}

// Put implements blob.Store.
func (s *sparseStore) Put(ctx context.Context, key string, data []byte) error {
	f := newFile()
	f.writeAt(data, 0)
	f.sync()
	s.files.Store(key, f)
	return s.storeClient.Put(ctx, key, make([]byte, 2))
}

// GetRange implements blob.Store.
func (s *sparseStore) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	if err := s.storeClient.GetRange(ctx, key, 0, buffer[:min(2, len(buffer))]); err != nil {
		return err
	}
	if f, _ := s.files.Load(key); f.(*inode).readAt(buffer, offset) < len(buffer) {
		return blob.ErrTooShort
	}
	return nil
}
