package cleaner

import "time"

const (
	// relocationWeight is how many times moving counts against the rate, unless producers are fast. Compaction mostly reads, but all
	// that is moved is written, and producers queue behind each entry.
	relocationWeight = 4
	// maxDilution is how many bytes of producers may come between the copies for each of theirs. With more, the segments that they
	// go to could be mostly dead in turn, and the same records would be moved forever.
	maxDilution = relocationFraction - 2
	// ingestWindow is the shortest time over which the producers' rate is measured.
	ingestWindow = time.Second
)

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
		*m = ingestMeter{at: time.Now(), bytes: bytes, rate: float64(bytes-m.bytes) / elapsed.Seconds()}
	}
	return m.rate
}

// yield leaves the log to producers after an entry of moved records, which has counted cost against the rate.
func (c *Compactor) yield(bytes int, cost int64) error {
	total := float64(relocationWeight * cost)
	if ingest := c.ingestRate(); ingest > 0 {
		total = min(total, maxDilution*float64(bytes)/ingest*c.rate)
	}
	return c.throttle(max(0, int(total)-int(cost)))
}
