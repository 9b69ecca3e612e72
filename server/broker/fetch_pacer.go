package broker

import (
	"context"
	"math"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/server/meta"
)

const (
	// minPacingIngest is the producers' rate, in bytes a second, below which consumers are not paced.
	minPacingIngest = 1 << 20
	// catchUpFactor is how many times as fast as all producers together a paced consumer may always read, so that it does catch up.
	catchUpFactor = 4
	// catchUpRatePerCore is the default rate of a paced consumer, in bytes a second.
	catchUpRatePerCore = 64 << 20
	// minPacedBytes is how much a paced fetch may always read from the disk.
	minPacedBytes = 1 << 20
	// notPaced is the allowance of a fetch that is not paced.
	notPaced = math.MaxInt
)

// A FetchPacer spreads out what one consumer reads from the disk while producers are writing. At full speed such a consumer takes
// the disk and the processors in bursts, behind which writes wait. Records in memory do not count.
//
// A fetch may read what the rate has allowed since the previous one, so a consumer that is slower anyway gets full answers at once.
// The zero value is ready to use, for one fetch at a time.
type FetchPacer struct {
	rate  float64   // bytes a second; 0: the previous fetch was not paced
	next  time.Time // when the rate allows what has been read
	began time.Time // when the present fetch got its allowance; the time that it takes counts for the next one
}

// wait delays a fetch until it is its turn, for maxWait at most. It returns how many bytes the fetch may read from the disk.
func (p *FetchPacer) wait(ctx context.Context, maxWait time.Duration) int {
	if p == nil {
		return notPaced
	}
	p.began = time.Now()
	if p.rate == 0 {
		return notPaced
	}
	if early := p.next.Sub(p.began); early > 0 {
		timer := time.NewTimer(min(early, maxWait))
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
		p.began = time.Now()
		if early > maxWait { // debts must not add up
			p.next = p.began
		}
	}
	return max(minPacedBytes, int(min(p.began.Sub(p.next).Seconds()*p.rate, math.MaxInt32)))
}

// charge counts what a fetch has read from the disk. An allowance that it has not used is lost.
func (p *FetchPacer) charge(diskBytes int, rate func() float64) {
	if p == nil {
		return
	}
	p.rate = 0
	if diskBytes > 0 {
		p.rate = rate()
	}
	if p.rate == 0 {
		return
	}
	p.next = p.next.Add(time.Duration(float64(diskBytes) / p.rate * float64(time.Second)))
	if p.next.Before(p.began) {
		p.next = p.began
	}
}

// catchUpRate returns the bytes a second that one consumer may read from the disk at present, 0 for no limit.
func (b *Broker) catchUpRate() float64 {
	ingest := b.ingest.Rate(b.ingestedBytes)
	if ingest < minPacingIngest {
		return 0
	}
	rate, _ := strconv.ParseInt(strings.TrimSpace(b.View().BrokerValue(meta.KeyFetchCatchUpRate)), 10, 64) // 0 if an earlier release has stored it unchecked
	switch {
	case rate < 0:
		return 0
	case rate == 0:
		rate = catchUpRatePerCore * int64(runtime.GOMAXPROCS(0))
	}
	return max(float64(rate), catchUpFactor*ingest)
}
