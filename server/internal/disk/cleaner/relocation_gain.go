package cleaner

import (
	"time"

	"github.com/stela-db/stela/log"
)

const (
	// expectedMoveRate is a cautious guess at how many bytes per second a node moves when no limit is
	// set: one entry of movedBytes for each round of replication, which takes about 2 ms.
	expectedMoveRate = 16 << 20
	// copiesPause is how long a segment that has received moved records must be emptier than others.
	// Otherwise the same records might be moved again and again.
	copiesPause = time.Hour
	// minGain is how many times denser records must get by moving. Otherwise they could be moved forever.
	minGain = 2
)

// maxLiveShare returns how much of a segment may be live for moving to be of use, at all and now. Copies
// share their new segments with what producers write meanwhile, which may die in turn: the faster the
// producers, the emptier a segment has to be. On a crowded disk, space matters more than that work.
func (c *Compactor) maxLiveShare(segment int64) (most, now float64) {
	moving := min(expectedMoveRate, c.config.BytesPerSecond()/2) // each byte is read and written
	now = moving / (moving + c.ingestRate()) / minGain
	switch _, hasCopies := c.lastCopy[segment]; {
	case hasCopies && c.pressure < log.DiskFull:
		return 0.25, now
	case c.pressure >= log.DiskCrowded:
		return 0.75, 1
	}
	return 1.0 / minGain, now
}

// ingestRate returns the bytes a second that producers have added to the log lately.
func (c *Compactor) ingestRate() float64 { return c.ingest.Rate(c.config.IngestedBytes) }
