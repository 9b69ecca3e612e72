package cleaner

import "time"

const (
	// relocationWeight is how many times moving counts against the rate. Compaction mostly reads, but all that is moved is written,
	// and producers queue behind each entry.
	relocationWeight = 4
	// maxYield is by how much fast producers slow moving down: their latency suffers more from the same work. It is reached when they
	// write half the cleaner's rate. maxLiveShare ignores this slowdown, so maxYield must stay below minGain.
	maxYield = 1.5
	// crowdedShare is how full the disk may be. Beyond it a mostly dead segment is freed without an estimate: the producers' records
	// may well stay.
	crowdedShare = 0.75
	// copiesPause is for how long a segment with new copies still needs the estimate: they might move again and again.
	copiesPause = time.Hour
	// minGain is how many times denser records must get by moving. Otherwise they could be moved forever.
	minGain = 2
)

// movingWeight returns how many times moving counts against the rate at present.
func (c *Compactor) movingWeight() float64 {
	return relocationWeight * min(maxYield, 1+c.ingestRate()/c.config.BytesPerSecond())
}

// maxLiveShare returns how much of a segment may be live for moving to be of use. Copies share their new segments with what
// producers write meanwhile, which may die in turn: the faster the producers, the emptier a segment has to be.
func (c *Compactor) maxLiveShare(segment int64) float64 {
	ingest := c.ingestRate()
	if _, hasCopies := c.lastCopy[segment]; !hasCopies && c.config.Log.UsedShare() > crowdedShare {
		return 1
	}
	moving := c.config.BytesPerSecond() / (relocationWeight * (1 + writeWeight)) // may be infinite
	return 1 / (1 + ingest/moving) / minGain
}

// ingestRate returns the bytes a second that producers have added to the log lately.
func (c *Compactor) ingestRate() float64 { return c.ingest.Rate(c.config.IngestedBytes) }
