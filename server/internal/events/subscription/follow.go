package subscription

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/internal/patience"
)

const (
	// Heartbeat is how long a subscriber goes without a page at most. An idle subscription notices
	// within this time that its leader, its access or its client is gone.
	Heartbeat = 3 * time.Second
	// restAfterMiss is how long a subscription rests after an append had nothing for it. Without the
	// rest, every append to a busy partition would cost a read for each of its subscribers.
	restAfterMiss = 50 * time.Millisecond
)

// A Reader is a *TopicReader or a *StreamReader.
type Reader interface {
	Read(context.Context, Limits) (Page, error)

	position() string
	advance(*Page)
	source() Topic
	// interest returns the streams that the reader follows, with their partitions. It returns no partitions for all streams.
	interest() (interest, []int32)
}

// A Subscriber receives the pages of a subscription. An error from it ends the subscription.
type Subscriber interface {
	// Ready returns the limits of the next page, and may wait first. busy is the time spent reading
	// since the last call. With zero limits the subscriber only gets its position and is asked again. It is also
	// asked again when Limits.Reserve has returned budget.ErrShort.
	Ready(ctx context.Context, busy time.Duration) (Limits, error)
	// Send delivers a page, which has no events if it is a heartbeat. If the subscriber has no room
	// for the events it returns false, and they are read again after the next call of Ready.
	Send(ctx context.Context, page *Page) (bool, error)
}

// A Scheduler runs subscriptions. It limits how many of them read at a time, which leaves processor
// time for appends when one event wakes thousands. Sending takes no turn, and neither does waiting
// for events or for the tier.
type Scheduler struct {
	turns   chan struct{}
	watches watches
}

// NewScheduler returns a scheduler that allows the given number of concurrent reads.
func NewScheduler(reads int) *Scheduler {
	return &Scheduler{turns: make(chan struct{}, reads), watches: watches{byPartition: map[watchedPartition]*watch{}}}
}

// Follow sends a subscriber its starting position and then every event from there on, once and in
// order. It returns the error that ended the subscription, which is ctx's error if ctx ended.
func (s *Scheduler) Follow(ctx context.Context, r Reader, to Subscriber) error {
	if _, err := to.Send(ctx, &Page{Position: r.position()}); err != nil {
		return err
	}
	var grown signal // nil if every append concerns the reader
	if wanted, partitions := r.interest(); len(partitions) > 0 {
		grown = make(signal, 1)
		for _, p := range partitions {
			defer s.watches.join(r.source(), p, wanted, grown)()
		}
	}
	due := time.Now().Add(Heartbeat)
	var busy time.Duration
	var download downloadWait
	for woken := false; ctx.Err() == nil; {
		limits, err := to.Ready(ctx, busy)
		if err != nil {
			return err
		}
		if limits.Events == 0 {
			if _, err := to.Send(ctx, &Page{Position: r.position()}); err != nil {
				return err
			}
			busy = 0
			continue
		}
		grown.clear() // The read sees whatever has raised it.
		var page Page
		page, busy, err = s.read(ctx, r, limits)
		if errors.Is(err, budget.ErrShort) {
			continue // Ready waits for the memory.
		}
		stuck := errors.Is(err, apierr.ErrLoading)
		if err != nil && !stuck {
			return err
		}
		missed := len(page.Events) == 0
		if !missed || !time.Now().Before(due) {
			sent, err := to.Send(ctx, &page)
			if err != nil {
				return err
			}
			if !sent {
				continue
			}
			due, page.Events = time.Now().Add(Heartbeat), nil
		}
		r.advance(&page)
		switch {
		case stuck:
			download.wait(ctx, r, &page, due)
		case page.More:
			woken, download = false, downloadWait{}
		default:
			if download = (downloadWait{}); woken && missed {
				_ = sleep.For(ctx, restAfterMiss) // The loop checks the context.
			}
			if grown != nil {
				woken = grown.await(ctx, time.Until(due))
			} else {
				woken = await(ctx, r, &page, time.Until(due))
			}
		}
	}
	return ctx.Err()
}

// A downloadWait paces the reads of a subscription that cannot advance without cold events.
type downloadWait struct {
	since time.Time
	poll  time.Duration
}

// wait returns when the download ends. It also polls, because that may have happened just before.
func (w *downloadWait) wait(ctx context.Context, r Reader, page *Page, due time.Time) {
	if w.since = cmp.Or(w.since, time.Now()); time.Since(w.since) > time.Second { // Appends end the wait too.
		_ = sleep.For(ctx, restAfterMiss) // The caller checks the context.
	}
	if w.poll = min(2*w.poll+time.Millisecond, Heartbeat); await(ctx, r, page, min(w.poll, time.Until(due))) {
		w.poll = 0
	}
}

// await reports whether one of a page's partitions changes within a duration.
func await(ctx context.Context, r Reader, page *Page, d time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	r.source().Await(ctx, page.ends)
	return ctx.Err() == nil
}

// read reads one page in its turn, and returns how long that took.
func (s *Scheduler) read(ctx context.Context, r Reader, limits Limits) (page Page, _ time.Duration, err error) {
	select {
	case s.turns <- struct{}{}:
	case <-ctx.Done():
		return Page{}, 0, ctx.Err()
	}
	defer func() { <-s.turns }()
	start := time.Now()
	// A read needs a deep stack, which thousands of idle subscriptions must not keep.
	done := make(chan struct{})
	go func() { // ends with the read
		defer close(done)
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("the read panicked: %v\n%s", cause, debug.Stack())
			}
		}()
		page, err = r.Read(patience.None(ctx), limits)
	}()
	<-done
	return page, time.Since(start), err
}
