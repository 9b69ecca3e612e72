package simtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

const (
	archiveTopic = "archive"
	// archivedAfter leaves the time to read an event while it is local.
	archivedAfter = 3 * time.Second
)

// An archive is a topic with one stream. It remembers how each event looked while it was local.
type archive struct {
	work   *Workload
	events []archivedEvent // by version, which is also the offset
}

type archivedEvent struct {
	record  string    // as a Kafka consumer got it
	ackedAt time.Time // which lies before the next append
}

func (w *Workload) newArchive(ctx context.Context) (*archive, error) {
	c := w.stela()
	defer c.Close()
	configs := map[string]string{"eventstore.enable": "true", "local.retention.ms": fmt.Sprint(archivedAfter.Milliseconds()), "segment.ms": "1"}
	return &archive{work: w}, c.CreateTopics(ctx, client.Topic{Name: archiveTopic, Partitions: 1, Configs: w.tiered(configs)})
}

func archivedID(version int) string { return fmt.Sprint("archived-", version) }

func appendVersion(ctx context.Context, c *client.Client, version int) (client.AppendResult, error) {
	expected := client.Expected(version - 1)
	if version == 0 {
		expected = client.ExpectNone
	}
	// The event's own time must not pass for its append time.
	event := client.Event{ID: archivedID(version), Type: "archived", Source: "/sim", Time: time.Now().Add(-time.Second), Data: fmt.Append(nil, version)}
	return c.Stream(archiveTopic, ledgerStream).Append(ctx, expected, event)
}

// write appends two events and reads them. Neither may wait for the tier.
func (a *archive) write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, noticedWithin)
	defer cancel()
	c, first := a.work.newClient(a.work.httpAddresses...), len(a.events)
	defer c.Close()
	for range 2 {
		if _, err := appendVersion(ctx, c, len(a.events)); err != nil {
			return fmt.Errorf("append a new event to the archive: %w", err)
		}
		time.Sleep(archivedAfter / 20)
		a.events = append(a.events, archivedEvent{ackedAt: time.Now()})
		time.Sleep(archivedAfter / 20)
	}
	return a.work.readRange(ctx, archiveTopic, first, len(a.events), func(r *kgo.Record) error {
		a.events[r.Offset].record = describeRecord(r)
		return nil
	})
}

func describeRecord(r *kgo.Record) string {
	return fmt.Sprintf("%s=%s in epoch %d at %d with %s", r.Key, r.Value, r.LeaderEpoch, r.Timestamp.UnixMilli(), r.Headers)
}

// readRange visits each offset of a range in a topic's first partition. It waits for as long as the errors are retriable.
func (w *Workload) readRange(ctx context.Context, topic string, next, end int, visit func(*kgo.Record) error) error {
	c, err := kgo.NewClient(w.options(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(int64(next))}}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.RetryBackoffFn(func(int) time.Duration { return time.Second }))...)
	if err != nil {
		return err
	}
	defer c.Close()
	for next < end {
		fetches := c.PollRecords(ctx, end-next)
		if code, ok := errors.AsType[*kerr.Error](fetches.Err()); ok && !code.Retriable || ctx.Err() != nil {
			return fmt.Errorf("read offset %d of topic %s: %w", next, topic, errors.Join(fetches.Err(), ctx.Err()))
		}
		for _, r := range fetches.Records() {
			if r.Offset != int64(next) {
				return fmt.Errorf("SKIPPED: a consumer of topic %s got offset %d instead of %d", topic, r.Offset, next)
			}
			if err := visit(r); err != nil {
				return err
			}
			next++
		}
	}
	return nil
}

// check runs all kinds of readers at the same time, so that each of them meets the present faults.
func (a *archive) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	return together(ctx, a.checkRecords, a.checkSubscription, a.checkAppendTimes, a.checkRetries)
}

// together runs functions concurrently, and returns the first error at once.
func together(ctx context.Context, functions ...func(context.Context) error) error {
	results := make(chan error, len(functions))
	for _, f := range functions {
		go func() { results <- f(ctx) }() // ends with ctx
	}
	for range functions {
		if err := <-results; err != nil {
			return err
		}
	}
	return nil
}

func (a *archive) checkRecords(ctx context.Context) error {
	return a.work.readRange(ctx, archiveTopic, 0, len(a.events), func(r *kgo.Record) error {
		if got, want := describeRecord(r), a.events[r.Offset].record; got != want {
			return fmt.Errorf("offset %d of the archive has changed from %s to %s", r.Offset, want, got)
		}
		return nil
	})
}

func (a *archive) checkSubscription(ctx context.Context) error {
	c, next := a.work.newClient(a.work.httpAddresses...), 0
	defer c.Close()
	for page, err := range c.Subscribe(ctx, archiveTopic, client.TopicSubscription{}) {
		if err != nil {
			return fmt.Errorf("subscribe to the archive: %w", err)
		}
		for i := range page.Events {
			if e := &page.Events[i]; e.Version != int64(next) || e.ID != archivedID(next) {
				return fmt.Errorf("SKIPPED: the archive's subscriber got %s as version %d, and expected version %d", e.ID, e.Version, next)
			}
			next++
		}
		if next >= len(a.events) {
			return nil
		}
	}
	return fmt.Errorf("the archive's subscriber got %d of %d events", next, len(a.events))
}

// samples returns an old version and a new one.
func (a *archive) samples() []int { return slices.Compact([]int{len(a.events) / 3, len(a.events) - 2}) }

func (a *archive) checkAppendTimes(ctx context.Context) error {
	c := a.work.newClient(a.work.httpAddresses...)
	defer c.Close()
	for _, version := range a.samples() {
		var events []client.Event
		err := retryCall(ctx, func(ctx context.Context) (err error) {
			events, _, err = c.Stream(archiveTopic, ledgerStream).Read(ctx, client.ReadRequest{Until: a.events[version].ackedAt, Limit: 1000})
			return err
		})
		if err != nil || len(events) != version+1 || events[version].ID != archivedID(version) {
			return errors.Join(fmt.Errorf("the archive has %d events up to the append time of version %d", len(events), version), err)
		}
	}
	return nil
}

func (a *archive) checkRetries(ctx context.Context) error {
	c := a.work.newClient(a.work.httpAddresses...)
	defer c.Close()
	for _, version := range a.samples() {
		result, err := appendVersion(ctx, c, version)
		if err != nil || !result.Duplicate || result.FirstVersion != int64(version) {
			return errors.Join(fmt.Errorf("the retry of version %d of the archive was not recognized: %+v", version, result), err)
		}
	}
	return nil
}
