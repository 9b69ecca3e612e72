// Package testtier gives the nodes of a test a tier whose downloads are slow, hang or fail.
package testtier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// RoundTrip is how long a download takes.
const RoundTrip = 30 * time.Millisecond

// A Fault is what happens to downloads.
type Fault string

// The faults.
const (
	None  Fault = ""
	Slow  Fault = "slow" // A download takes a second more.
	Hangs Fault = "hangs"
	Fails Fault = "fails"
)

// A Tier is a directory that all nodes share.
type Tier struct {
	Dir string

	faults sync.Map // the Fault of each node, and of all under 0

	Downloaded atomic.Int64 // counts the bytes of the ranges that the nodes have read
}

// Configure is for testcluster.NewVirtual.
func (t *Tier) Configure(config *server.Config) {
	config.Tier = server.Tier{Store: store{blob.Directory(t.Dir), t, int(config.Node)}, Grace: -1, SliceBytes: 100 << 10, MarkInterval: time.Second}
}

// Set changes the fault of all nodes.
func (t *Tier) Set(fault Fault) { t.SetFor(0, fault) }

// SetFor changes the additional fault of one node.
func (t *Tier) SetFor(node int, fault Fault) { t.faults.Store(node, fault) }

// SlicesWith counts the slices that contain a text.
func (t *Tier) SlicesWith(text string) (count int) {
	paths, _ := filepath.Glob(filepath.Join(t.Dir, "shard-*/*/*")) // The pattern is valid.
	for _, path := range paths {
		if data, err := os.ReadFile(path); !errors.Is(err, os.ErrNotExist) && (err != nil || bytes.Contains(data, []byte(text))) {
			count++
		}
	}
	return count
}

type store struct {
	blob.Store

	tier *Tier
	node int
}

func (s store) has(fault Fault) bool {
	all, _ := s.tier.faults.Load(0)
	own, _ := s.tier.faults.Load(s.node)
	return all == fault || own == fault
}

func (s store) delay(ctx context.Context) error {
	err := sleep.For(ctx, RoundTrip)
	for err == nil && s.has(Hangs) {
		err = sleep.For(ctx, RoundTrip)
	}
	switch {
	case s.has(Fails):
		return errors.New("the bucket is down")
	case s.has(Slow):
		return sleep.For(ctx, time.Second)
	}
	return err
}

func (s store) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	if err := s.delay(ctx); err != nil {
		return nil, err
	}
	return s.Store.Get(ctx, key, buffer)
}

func (s store) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	if err := s.delay(ctx); err != nil {
		return err
	}
	s.tier.Downloaded.Add(int64(len(buffer)))
	return s.Store.GetRange(ctx, key, offset, buffer)
}

// Alter sets configs of topics.
func Alter(t testing.TB, admin *kadm.Client, configs map[string]string, topics ...string) {
	t.Helper()
	var changes []kadm.AlterConfig
	for name, value := range configs {
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	results, err := admin.AlterTopicConfigs(t.Context(), changes, topics...)
	for _, result := range results {
		if result.Err != nil {
			err = fmt.Errorf("%s: %w", result.ErrMessage, result.Err)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Drain makes topics move all their records to the tier, and waits for those that they have now.
func Drain(t testing.TB, admin *kadm.Client, topics ...string) {
	t.Helper()
	Alter(t, admin, map[string]string{"remote.storage.enable": "true", "local.retention.ms": "0", "segment.ms": "1000", "remote.log.copy.disable": "false"}, topics...)
	ends, err := admin.ListEndOffsets(t.Context(), topics...)
	if err := errors.Join(err, ends.Error()); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "the records are cold", func(ctx context.Context) error {
		starts, err := admin.ListLocalLogStartOffsets(ctx, topics...)
		ends.Each(func(end kadm.ListedOffset) {
			if start := starts[end.Topic][end.Partition].Offset; start < end.Offset {
				err = errors.Join(err, fmt.Errorf("%s has offsets %d to %d on its disks", end.Topic, start, end.Offset))
			}
		})
		return err
	})
}

// Freeze is Drain, but later records stay local.
func Freeze(t testing.TB, admin *kadm.Client, topics ...string) {
	t.Helper()
	Drain(t, admin, topics...)
	Alter(t, admin, map[string]string{"remote.log.copy.disable": "true"}, topics...)
	_ = sleep.For(t.Context(), time.Second) // The followers apply the last slice.
}
