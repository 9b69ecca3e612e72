package replication

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	// paceEvery is how many bytes are proposed between two looks at the followers.
	paceEvery = 1 << 20
	// A leader waits for 1/maxPaceShare of the time at most, and for maxPaceBurst in a row.
	maxPaceShare = 5
	maxPaceBurst = 250 * time.Millisecond
	paceStep     = time.Millisecond
	// maxFollowerPause is for how long a follower may store nothing before it is not waited for: it is down, or its disk hangs.
	maxFollowerPause = 100 * time.Millisecond
	// hopelessLag is the lag, in sizes of the log's tail cache, from which a follower is not waited for: it has just started, or
	// its disk is much slower.
	hopelessLag = 8
)

// A FollowerPacer delays proposals while the next entries of a follower are about to leave the tail cache. Otherwise the follower would
// stay behind as long as the load lasts, and reading its entries from disk would cost the leader more than the delay.
type FollowerPacer struct {
	group     *Group
	proposed  int64 // bytes since the last look
	credit    time.Duration
	looked    time.Time
	followers map[raft.ServerID]followerPace
}

// followerPace is how far a follower was when it progressed last.
type followerPace struct {
	match record.Index
	at    time.Time
}

// NewFollowerPacer returns a pacer for the one goroutine that proposes entries.
func (g *Group) NewFollowerPacer() *FollowerPacer {
	return &FollowerPacer{group: g, followers: map[raft.ServerID]followerPace{}}
}

// Wait is called after each proposal.
func (p *FollowerPacer) Wait(proposed int) {
	if p.proposed += int64(proposed); p.proposed < paceEvery {
		return
	}
	p.proposed = 0
	now := time.Now()
	p.credit = min(p.credit+now.Sub(p.looked)/maxPaceShare, maxPaceBurst)
	p.looked = now
	for p.followerLags() && p.credit > 0 {
		pause(paceStep, p.group.node.ctx.Done())
		p.credit -= time.Since(p.looked)
		p.looked = time.Now()
	}
}

// followerLags reports whether a follower that progresses needs entries that are not in memory any more, or will not be soon.
// A distant follower does not count, because its link may be slower than the writes for good.
func (p *FollowerPacer) followerLags() bool {
	tail, lags := p.group.node.config.Log.TailLimit(), false
	p.group.eachFollower(func(id raft.ServerID, match record.Index) {
		if peer, err := transport.ParseServerID(id); err == nil && p.group.node.endpoint.IsDistant(peer.Node) {
			return
		}
		if before := p.followers[id]; before.match != match {
			p.followers[id] = followerPace{match, p.looked}
		} else if p.looked.Sub(before.at) > maxFollowerPause {
			return
		}
		lag := p.group.log.BytesFrom(match + 1)
		lags = lags || lag > tail*3/4 && lag < tail*hopelessLag
	})
	return lags
}
