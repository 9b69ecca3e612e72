package broker

import (
	"time"

	"github.com/stela-db/stela/internal/echo"
	"github.com/stela-db/stela/log/record"
)

// maxEchoedBytes bounds the batches that one fetch waits past, so that the fetch finds them in memory and in one response.
const maxEchoedBytes = 256 << 10

// offerEcho lets the fetch of the reader that an accepted batch names wait past that batch; see package echo. A batch
// that is not stored as its producer has sent it gets no echo. If the proposal fails, the fetch is at worst late.
func (it *sequencerItem) offerEcho(term record.Term) {
	if it.reader == 0 || it.result.Shortened || it.batch.IsLogAppendTime() {
		return
	}
	p := it.state
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := p.waiters.root.next; n != &p.waiters.root; n = n.next {
		if n.waiter.reader == it.reader && n.echoedTo == it.result.BaseOffset && n.waiter.admitEcho(len(it.batch)) {
			n.echoedTo = p.sequencing.endOffset
			it.result.Echo, it.result.LeaderEpoch = true, term.Epoch()
			return
		}
	}
}

// admitEcho reports whether the fetch may wait past another batch. The caller holds the mu of a watched partition.
func (d *delayedFetch) admitEcho(bytes int) bool {
	total := d.echoedBytes.Add(int64(bytes))
	if total == int64(bytes) {
		d.echoTimer = time.AfterFunc(echo.MaxDelay, d.complete)
	}
	return total <= maxEchoedBytes
}
