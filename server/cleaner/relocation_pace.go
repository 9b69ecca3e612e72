package cleaner

import "time"

const (
	// relocationWeight is how many times moving counts against the rate while there is room. Compaction mostly reads, but all that is
	// moved is written, and producers queue behind each entry.
	relocationWeight = 4
	// crowdedShare is how full the disk may be. Beyond it space matters more than latency: moving counts once, and every mostly
	// dead segment is freed.
	crowdedShare = 0.75
	// minGain is how many times denser records must get by moving. Otherwise they could be moved forever.
	minGain = 2
	// ingestWindow is the shortest time over which the producers' rate is measured.
	ingestWindow = time.Second
)

// A pace says how fast records are moved, and out of which segments that is of use.
type pace struct {
	weight   int     // how many times the work counts against the rate
	maxShare float64 // of a segment that is live
}

// currentPace returns the pace for the next segment. Copies share their new segments with what producers write meanwhile, which may
// die in turn: the faster the producers, the emptier a segment has to be.
func (c *Compactor) currentPace() pace {
	ingest := c.ingestRate()
	if c.config.Log.UsedShare() > crowdedShare {
		return pace{weight: 1, maxShare: 1}
	}
	moving := c.config.BytesPerSecond() / (relocationWeight * (1 + writeWeight)) // may be infinite
	return pace{weight: relocationWeight, maxShare: 1 / (1 + ingest/moving) / minGain}
}

// An ingestMeter measures how fast the log grows without what cleaners write.
type ingestMeter struct {
	at    time.Time
	bytes int64
	rate  float64 // bytes a second
}

// ingestRate returns the bytes a second that producers have added to the log lately.
func (c *Compactor) ingestRate() float64 {
	m := &c.ingest
	if elapsed := time.Since(m.at); elapsed >= ingestWindow {
		bytes := c.config.IngestedBytes()
		*m = ingestMeter{at: time.Now(), bytes: bytes, rate: float64(max(0, bytes-m.bytes)) / elapsed.Seconds()}
	}
	return m.rate
}
