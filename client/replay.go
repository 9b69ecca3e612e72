package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Progress is the progress of a Replay.
type Progress struct {
	Done  int64   // offsets passed
	Total int64   // offsets to read in total
	Cut   Offsets // the next offset of each partition; valid only during the call
}

// ReplayRequest says what to replay.
type ReplayRequest struct {
	// From is where to start. Default: offset 0 of every partition, which is an error if retention has removed it;
	// StartOffsets returns the first ones that can be read.
	From Offsets
	// To is where to stop, such as the result of StableOffsets or EndOffsets.
	To Offsets
	// Visit is called once for each committed record from From up to but not including To, in order
	// per partition. An error ends the replay.
	Visit func(Record) error
	// Progress, if set, is called after each fetch, from the goroutine of Replay.
	Progress func(Progress)
	// NewHeaders, if set, may be asked for the memory of the next record's headers. A caller that knows when it
	// is done with the records can reuse it.
	NewHeaders func(count int) []Header
}

// Replay reads topics between two sets of offsets and returns when all committed records were
// visited. An end that the log has not reached is an error.
//
// Records of aborted transactions are left out. Replay waits for the outcome of a transaction that
// is open before To, so the same offsets always give the same records. To stop before open
// transactions instead, take To from StableOffsets.
func (c *Client) Replay(ctx context.Context, request ReplayRequest) error {
	r := &replay{client: c, request: request, progress: Progress{Cut: Offsets{}}, logger: c.config.Logger}
	var spans []*span
	for topic, offsets := range request.To {
		for partition, end := range offsets {
			start := request.From.Offset(topic, int32(partition))
			r.progress.Cut.Set(topic, int32(partition), start)
			if start < end {
				r.progress.Total += end - start
				spans = append(spans, &span{topic: topic, partition: int32(partition), next: start, end: end, length: end - start})
			}
		}
	}
	r.report()
	if r.progress.Total == 0 {
		return nil
	}
	if err := c.checkReached(ctx, request.To); err != nil {
		return err
	}
	k, err := c.kafka()
	if err != nil {
		return err
	}
	defer k.Close()
	for unknown := 0; ; {
		fetchErr, err := r.readFromLeaders(ctx, k, spans)
		if err != nil || r.progress.Done == r.progress.Total {
			return err
		}
		spans = slices.DeleteFunc(spans, (*span).isDone)
		if unknown++; !errors.Is(fetchErr, kerr.UnknownTopicOrPartition) && !errors.Is(fetchErr, kerr.UnknownTopicID) {
			unknown = 0
		}
		if isPermanent(fetchErr) || unknown > maxUnknownTopic {
			return fmt.Errorf("replay stopped at %s: %w", r.progress.Cut, fetchErr)
		}
		c.config.Logger.Debug("replay is retried", "error", fetchErr)
		select {
		case <-ctx.Done():
			return fmt.Errorf("replay stopped at %s: %w", r.progress.Cut, ctx.Err())
		case <-time.After(metadataMinAge):
		}
	}
}

var errNotReached = errors.New("the log ends")

// checkReached returns an error unless the log has all records before some offsets.
func (c *Client) checkReached(ctx context.Context, to Offsets) error {
	ends, err := c.EndOffsets(ctx, slices.Sorted(maps.Keys(to))...)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	if !ends.Includes(to) {
		return fmt.Errorf("replay: %w at %s, before %s", errNotReached, ends, to)
	}
	return nil
}

// maxUnknownTopic is how often in a row a topic may be unknown before it counts as deleted. A node
// that has just started may not know it yet.
const maxUnknownTopic = 12

// isPermanent reports whether a fetch would fail in the same way again.
func isPermanent(err error) bool {
	rejection, rejected := errors.AsType[*kerr.Error](err)
	return rejected && !rejection.Retriable || errors.Is(err, errMalformed) || errors.Is(err, ErrLostHistory)
}

// A replay is the state of one call of Replay.
type replay struct {
	client    *Client
	request   ReplayRequest
	progress  Progress
	histories histories // that this replay has met

	logger  *slog.Logger
	stalled time.Time // since when the responses have had no records; zero if the last one had some
	warned  bool
}

// maxSilentStall is how long a replay waits for records before it says so.
const maxSilentStall = 10 * time.Second

// noteStall reports whether the responses have been empty for another while. It warns the first time.
func (r *replay) noteStall(empty bool) bool {
	switch {
	case !empty:
		r.stalled = time.Time{}
	case r.stalled.IsZero():
		r.stalled = time.Now()
	case time.Since(r.stalled) >= maxSilentStall:
		if !r.warned {
			r.logger.Warn("a replay waits for a node, the tier or an open transaction; see 'stela cluster health'",
				"at", r.progress.Cut.String())
		}
		r.stalled, r.warned = time.Time{}, true
		return true
	}
	return false
}

func (r *replay) report() {
	if r.request.Progress != nil {
		r.request.Progress(r.progress)
	}
}

// advance moves a partition's position forward. Offsets without a record count as read.
func (r *replay) advance(topic string, partition int32, next int64) {
	next = min(next, r.request.To.Offset(topic, partition))
	if at := r.progress.Cut.Offset(topic, partition); next > at {
		r.progress.Done += next - at
		r.progress.Cut.Set(topic, partition, next)
	}
}

// readFromLeaders visits the spans for as long as their current leaders serve them. Each leader's
// next response is fetched meanwhile.
func (r *replay) readFromLeaders(ctx context.Context, k *kgo.Client, spans []*span) (fetchErr, visitErr error) {
	var wait sync.WaitGroup
	defer wait.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	byLeader, fetchErr := r.spansByLeader(ctx, k, spans)
	responses, ended := make(chan []fetched), make(chan error, len(byLeader))
	for leader, spans := range byLeader {
		wait.Go(func() { ended <- fetchSpans(ctx, k.Broker(int(leader)), spans, responses) })
	}
	for running := len(byLeader); running > 0 && visitErr == nil && !isPermanent(fetchErr); {
		select {
		case parts := <-responses:
			if r.noteStall(len(parts) == 0) {
				// A shorter topic may have taken the name. After any other error, the replay goes on waiting.
				if err := r.client.checkReached(ctx, r.request.To); errors.Is(err, errNotReached) {
					return nil, err
				}
			}
			visitErr = r.visit(parts)
		case err := <-ended:
			running, fetchErr = running-1, cmp.Or(err, fetchErr)
		}
	}
	return fetchErr, visitErr
}

// visit visits the records of one response.
func (r *replay) visit(parts []fetched) error {
	for i := range parts {
		err := parts[i].each(r.request.NewHeaders, func(record *Record) error {
			if err := r.request.Visit(*record); err != nil {
				return fmt.Errorf("replay %s partition %d offset %d: %w", record.Topic, record.Partition, record.Offset, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		r.advance(parts[i].topic, parts[i].partition, parts[i].end)
	}
	r.report()
	return nil
}
