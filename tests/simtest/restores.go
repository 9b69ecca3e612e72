package simtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

// A sample is a moment during an episode. The first point after it is restored and checked.
type sample struct {
	at      time.Time
	known   *History     // at that moment
	objects *objectStore // after the last episode that left the moment within the retention
	erased  []*person    // by then
}

// copy returns what the clients have been told so far.
func (h *History) copy() *History {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := NewHistory()
	c.seen, c.committed, c.appended = maps.Clone(h.seen), maps.Clone(h.committed), maps.Clone(h.appended)
	c.transfers, c.seenTransfers, c.decisions = maps.Clone(h.transfers), maps.Clone(h.seenTransfers), maps.Clone(h.decisions)
	c.deliveries = maps.Clone(h.deliveries)
	for key, k := range h.keys {
		c.keys[key] = &keyHistory{acked: k.acked, updates: k.updates}
	}
	return c
}

// addLater adds to a copy what a restore of a later point must or may have, from the finished history.
func (h *History) addLater(all *History, point time.Time) {
	for at, value := range all.acked {
		if all.ackedAt[at].Before(point.Add(-clockError)) {
			h.acked[at] = value
		}
	}
	for value, t := range all.transfers {
		if _, known := h.transfers[value]; !known {
			h.transfers[value] = transfer{partitions: t.partitions, unknown: t.unknown || t.committed}
		}
	}
}

// check restores the sample into a cluster of one node. final is what the original cluster had in the end.
func (s *sample) check(ctx context.Context, r *run, final *Final) error {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	c := r.cluster.another(1, "restored")
	point, err := s.restore(ctx, c)
	if err != nil {
		return err
	}
	for _, p := range s.erased {
		if err := p.checkDisks(c); err != nil {
			return err
		}
	}
	if err := c.AwaitQuiescence(); err != nil {
		return err
	}
	s.known.addLater(r.work.history, point)
	err = errors.Join(s.checkContent(ctx, c.NewWorkload(nil, 0), point, final), c.StopAll())
	if problems := append(c.Problems(), s.known.violations...); len(problems) > 0 {
		err = errors.Join(err, errors.New(strings.Join(problems, "\n  ")))
	}
	return err
}

// restore downloads the point over a connection that damages objects.
func (s *sample) restore(ctx context.Context, c *Cluster) (point time.Time, err error) {
	store := storeClient{store: s.objects}
	chains, err := backup.List(ctx, store)
	if err != nil {
		return point, err
	}
	for _, chain := range chains {
		for _, t := range chain.Points {
			if t.After(s.at.Add(clockError)) && (point.IsZero() || t.Before(point)) {
				point = t
			}
		}
	}
	s.objects.setFault(storeCorrupts, "")
	from, err := backup.Open(ctx, store, point)
	if err != nil {
		return point, err
	}
	if !point.IsZero() && !from.Time.Equal(point) {
		return point, fmt.Errorf("the point at %v was chosen for %v", from.Time, point)
	}
	defer c.Disk(1).Detach()
	_, err = server.Restore(ctx, from, c.restoreConfig(1))
	return from.Time, err
}

// checkContent notes in s.known how the restored cluster differs from the original one at the point.
func (s *sample) checkContent(ctx context.Context, w *Workload, point time.Time, final *Final) error {
	restored, err := w.readLogs(ctx)
	if err != nil {
		return err
	}
	h := s.known
	h.checkLogs(&restored)
	if late := restored.newest.Sub(point); late > clockError {
		h.violate("a record was written %v after the point", late)
	}
	for partition, values := range restored.Partitions {
		if !isPrefix(values, final.Partitions[partition]) {
			h.violate("partition %d has records that the original cluster does not have there", partition)
		}
	}
	for stream, ids := range restored.Streams {
		if !isPrefix(ids, final.Streams[stream]) {
			h.violate("stream %s has events that the original cluster does not have at these versions", stream)
		}
	}
	return errors.Join(s.checkGroup(ctx, w, &restored), s.checkQueues(ctx, w))
}

func isPrefix(prefix, all []string) bool {
	return len(prefix) <= len(all) && slices.Equal(prefix, all[:len(prefix)])
}

func (s *sample) checkGroup(ctx context.Context, w *Workload, restored *Final) error {
	client, err := kgo.NewClient(w.options()...)
	if err != nil {
		return err
	}
	defer client.Close()
	offsets, err := kadm.NewClient(client).FetchOffsets(ctx, workGroup)
	if err != nil {
		return fmt.Errorf("fetch the group's offsets: %w", err)
	}
	for partition := range int32(workPartitions) {
		offset, _ := offsets.Lookup(workTopic, partition)
		s.known.Resumed(workGroup, partition, offset.At)
		if end := int64(len(restored.Partitions[partition])); offset.At > end {
			s.known.violate("the group is at offset %d of partition %d, which ends at %d", offset.At, partition, end)
		}
	}
	return nil
}

func (s *sample) checkQueues(ctx context.Context, w *Workload) error {
	accepted := map[string]int64{}
	for j, deliveries := range s.known.deliveries {
		if slices.ContainsFunc(deliveries, func(d *jobDelivery) bool { return d.outcome == accept && !d.confirmed.IsZero() }) {
			accepted[j.queue]++
		}
	}
	_, jobs, err := w.readTopic(ctx, jobTopic, false)
	if err != nil {
		return err
	}
	c := w.stela()
	defer c.Close()
	for _, name := range jobQueues {
		status, err := c.Queue(name).Describe(ctx)
		if err != nil {
			return fmt.Errorf("describe queue %s: %w", name, err)
		}
		if status.Accepted < accepted[name] || status.Accepted+status.Failed+status.Skipped+status.Backlog-status.Dying != jobs { // Dying jobs count twice.
			s.known.violate("LOST: of %d jobs, %d were accepted in queue %s, which has %+v", jobs, accepted[name], name, status.QueueCounts)
		}
	}
	return nil
}
