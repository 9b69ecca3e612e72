package cleaner

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
)

const (
	// scrubDelay is the pause before the first pass: a node that starts has other things to do.
	scrubDelay = 30 * time.Second
	// scrubInterval is the pause between two passes.
	scrubInterval = 10 * time.Minute
)

// A Scrubber reads everything that a node stores, slowly and again and again, so that damage is found and repaired before a
// consumer meets it, and while other nodes have good copies.
type Scrubber struct {
	log    *log.Log
	rate   int64 // bytes a second
	logger *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
}

// NewScrubber returns a scrubber that reads that many bytes a second from Start on; with a rate of 0 it reads nothing.
func NewScrubber(l *log.Log, bytesPerSecond int64, logger *slog.Logger) *Scrubber {
	s := &Scrubber{log: l, rate: bytesPerSecond, logger: logger}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Start begins to read, until Close.
func (s *Scrubber) Start() {
	if s.rate > 0 {
		s.done.Go(s.run) // ends at Close
	}
}

// Close ends the goroutine.
func (s *Scrubber) Close() {
	s.cancel()
	s.done.Wait()
}

func (s *Scrubber) run() {
	for pause := scrubDelay; s.wait(pause) == nil; pause = scrubInterval {
		s.scrubAll()
	}
}

// wait waits, or returns an error when the scrubber is closed.
func (s *Scrubber) wait(d time.Duration) error { return sleep.For(s.ctx, d) }

// scrubAll checks all segments once. It begins at a random one, so that a node that is restarted often gets to all of them.
func (s *Scrubber) scrubAll() {
	segments := s.log.Segments()
	if len(segments) == 0 {
		return
	}
	first := rand.IntN(len(segments))
	for i := range segments {
		number := segments[(first+i)%len(segments)].Number
		err := s.log.CheckSegment(s.ctx, number, func(bytes int) error {
			return s.wait(time.Duration(float64(bytes) / float64(s.rate) * float64(time.Second)))
		})
		switch {
		case s.ctx.Err() != nil:
			return
		case err != nil && !errors.Is(err, log.ErrNotFound):
			s.logger.Warn("cannot scrub segment", "segment", number, "error", err)
		}
	}
	if left := s.log.Stats().Unrepaired; left > 0 {
		s.logger.Error("stored data is damaged and no other node has given a copy: see the lines above for file and offset, and start the nodes that are down",
			"places", left)
	}
}
