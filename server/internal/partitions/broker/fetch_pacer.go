package broker

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// minPacingIngest is the producers' rate, in bytes a second, below which consumers are not paced.
	minPacingIngest = 1 << 20
	// catchUpFactor is how many times as fast as all producers together a paced consumer may always read, so that it does catch up.
	catchUpFactor = 4
)

// A FetchPacer applies the optional limit on what one consumer reads from the disk while producers
// are writing. Like a quota, it lets a fetch read a full response and delays the next one.
// The zero value is ready to use, for one fetch at a time.
type FetchPacer struct {
	began time.Time // when the present fetch stopped waiting
	next  time.Time // when the limit allows the next read from the disk
}

// wait delays a fetch, for maxWait at most, and reports whether it may then read from the disk.
func (p *FetchPacer) wait(ctx context.Context, maxWait time.Duration) bool {
	if p == nil {
		return true
	}
	if early := time.Until(p.next); early > 0 {
		select {
		case <-time.After(min(early, maxWait)):
		case <-ctx.Done():
		}
	}
	p.began = time.Now()
	return !p.began.Before(p.next)
}

// charge counts what a fetch has read from the disk. The time that it took counts as waiting.
func (p *FetchPacer) charge(diskBytes int, limit func() float64) {
	if p == nil || diskBytes == 0 {
		return
	}
	if rate := limit(); rate > 0 {
		p.next = p.began.Add(time.Duration(float64(diskBytes) / rate * float64(time.Second)))
	}
}

// catchUpRate returns the bytes a second that one consumer may read from the disk at present, or 0
// for no limit.
func (b *Broker) catchUpRate() float64 {
	rate, err := strconv.ParseInt(strings.TrimSpace(b.View().BrokerValue(meta.KeyFetchCatchUpRate)), 10, 64)
	if err != nil || rate <= 0 { // An earlier release may have stored the value unchecked.
		return 0
	}
	ingest := b.ingest.Rate(b.ingestedBytes)
	if ingest < minPacingIngest {
		return 0
	}
	return max(float64(rate), catchUpFactor*ingest)
}
