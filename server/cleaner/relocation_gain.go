package cleaner

import "time"

const (
	// expectedMoveRate is a cautious guess at how many bytes per second a node moves when no limit is
	// set: one entry of movedBytes for each round of replication, which takes about 2 ms.
	expectedMoveRate = 16 << 20
	// crowdedShare is the disk usage above which space is urgent. Mostly dead segments are then
	// freed even if maxLiveShare would predict too small a gain.
	crowdedShare = 0.75
	// copiesPause is how long a segment that has received moved records is exempt from that rule.
	// Otherwise the same records might be moved again and again.
	copiesPause = time.Hour
	// minGain is how many times denser records must get by moving. Otherwise they could be moved forever.
	minGain = 2
)

// maxLiveShare returns how much of a segment may be live for moving to be of use. Copies share their
// new segments with what producers write meanwhile, which may die in turn: the faster the producers,
// the emptier a segment has to be.
func (c *Compactor) maxLiveShare(segment int64) float64 {
	ingest := c.ingestRate()
	if _, hasCopies := c.lastCopy[segment]; !hasCopies && c.config.Log.UsedShare() > crowdedShare {
		return 1
	}
	moving := min(expectedMoveRate, c.config.BytesPerSecond()/2) // each byte is read and written
	return moving / (moving + ingest) / minGain
}

// ingestRate returns the bytes a second that producers have added to the log lately.
func (c *Compactor) ingestRate() float64 { return c.ingest.Rate(c.config.IngestedBytes) }
