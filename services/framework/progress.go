package framework

import (
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// maxUnwritten bounds the streams whose watermarks wait for an event. The checkpoints have long
// passed the inputs of a stream that drops out.
const maxUnwritten = 1 << 14

// progress is what an instance knows of its inputs beyond the watermarks in the log.
type progress struct {
	mu sync.Mutex // guards all below
	// unwritten has the watermarks of decisions without events, by stream. The stream's next event
	// carries them, whatever its cause. When the first map is full, it replaces the second.
	unwritten [2]map[string]unwritten
	// holes has the ascending offsets of the parked inputs. A needless hole only weakens a watermark,
	// but a missing one loses its input.
	holes map[holeKey][]int64
}

// unwritten watermarks count only at their version of the stream. After that, another instance may
// have decided otherwise on one of their inputs.
type unwritten struct {
	version client.Expected
	list    watermarks
}

// A holeKey has the stream "" for inputs that may concern any stream, such as those that cannot be decoded.
type holeKey struct {
	partitionKey
	stream string
}

func holeKeyOf(r *client.Record, stream string) holeKey {
	return holeKey{partitionKey{r.Topic, r.Partition}, stream}
}

// setHole adds or removes a hole.
func (p *progress) setHole(r *client.Record, stream string, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := holeKeyOf(r, stream)
	switch i, found := slices.BinarySearch(p.holes[key], r.Offset); {
	case found == open:
	case open:
		p.holes[key] = slices.Insert(p.holes[key], i, r.Offset)
	case len(p.holes[key]) == 1:
		delete(p.holes, key)
	default:
		p.holes[key] = slices.Delete(p.holes[key], i, i+1)
	}
}

// holesBelow returns the first holes before an input, and more than maxHoles if there are more.
func (p *progress) holesBelow(r *client.Record, stream string) (holes []int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range [...]holeKey{holeKeyOf(r, stream), holeKeyOf(r, "")} {
		n, _ := slices.BinarySearch(p.holes[key], r.Offset)
		holes = append(holes, p.holes[key][:min(n, maxHoles+1)]...)
	}
	slices.Sort(holes)
	return slices.Compact(holes)
}

func (p *progress) unwrittenFor(draft *Draft) watermarks {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, streams := range p.unwritten {
		if u, found := streams[draft.Stream]; found && u.version == draft.Expected {
			return slices.Clone(u.list)
		}
	}
	return nil
}

// parkedTargets returns the streams that a parked input waits for, and whether they are known.
func (c *Core) parkedTargets(queue state.Stream, p *state.Parked) (streams []string, known bool) {
	if own := c.definition.Topic; queue.Topic == own && p.Topic != own && p.Streams != nil {
		return []string{queue.Key}, true
	}
	for _, stream := range p.Streams {
		streams = append(streams, string(stream))
	}
	return streams, p.Streams != nil
}

// setHoles adds or removes the holes of an input that is parked in a queue.
func (c *Core) setHoles(queue state.Stream, p *state.Parked, open bool) {
	r := p.Record()
	if in, _ := c.readInput(&r, ""); c.tags[in.reaction()] == "" {
		return
	}
	streams, known := c.parkedTargets(queue, p)
	for _, stream := range streams {
		c.progress.setHole(&r, stream, open)
	}
	if !known || !open && queue.Topic == p.Topic { // It may have been parked there before it could be decoded.
		c.progress.setHole(&r, "", open)
	}
}

// hasPassed reports whether a stream has read past an input, according to the log or to the
// watermarks that are not written yet.
func (c *Core) hasPassed(tx *state.Tx, draft *Draft, in *Input) bool {
	if in.partition == "" {
		return false
	}
	covers := func(w watermark) bool {
		return w.partition == in.partition && int64(in.record.LeaderEpoch) <= w.epoch && w.hasOffset(in.Offset) && w.hasReaction(c.tags[in.reaction()])
	}
	return slices.ContainsFunc(draft.watermarks, covers) || slices.ContainsFunc(parseWatermarks(tx.Watermarks(draft.Stream, in.partition)), covers)
}

// pass moves a draft's watermark past an input. The stream's earlier inputs of that partition must
// be decided on or parked.
func (c *Core) pass(draft *Draft, in *Input) {
	if in.partition == "" {
		return
	}
	w := watermark{in.partition, int64(in.record.LeaderEpoch), in.Offset + 1, c.topicTags[in.Topic], c.progress.holesBelow(in.record, draft.Stream)}
	if len(w.holes) > maxHoles {
		w.next, w.holes = w.holes[maxHoles], w.holes[:maxHoles]
	}
	draft.watermarks = draft.watermarks.with(&w)
}

// Confirm tells the core that a draft stands: its events are in the log, or it has none and is based
// on the stream's newest version.
func (c *Core) Confirm(draft *Draft) {
	p := &c.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.unwritten[0], draft.Stream)
	delete(p.unwritten[1], draft.Stream)
	if len(draft.Events) > 0 || len(draft.watermarks) == 0 {
		return
	}
	if p.unwritten[0] == nil || len(p.unwritten[0]) >= maxUnwritten {
		p.unwritten = [2]map[string]unwritten{{}, p.unwritten[0]}
	}
	p.unwritten[0][draft.Stream] = unwritten{draft.Expected, draft.watermarks}
}

// storeWatermarks adds those of an event to its stream.
func storeWatermarks(tx *state.Tx, r *client.Record, stream string) {
	text, _ := r.Header("ce_" + watermarkAttribute)
	for _, w := range parseWatermarks(string(text)) {
		tx.SetWatermarks(stream, w.partition, parseWatermarks(tx.Watermarks(stream, w.partition)).with(&w).String())
	}
}
