package progress

import (
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
)

// maxUnwritten bounds the streams whose watermarks wait for an event. The checkpoints have long
// passed the inputs of a stream that drops out.
const maxUnwritten = 1 << 14

// A Ledger is what an instance knows of its inputs beyond the watermarks in the log. Its zero value is empty.
type Ledger struct {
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
	list    Watermarks
}

// A holeKey has the stream "" for inputs that may concern any stream, such as those that cannot be decoded.
type holeKey struct {
	partitionKey
	stream string
}

func holeKeyOf(r *client.Record, stream string) holeKey {
	return holeKey{partitionKey{r.Topic, r.Partition}, stream}
}

// SetHole adds or removes a hole.
func (l *Ledger) SetHole(r *client.Record, stream string, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holes == nil {
		l.holes = map[holeKey][]int64{}
	}
	key := holeKeyOf(r, stream)
	switch i, found := slices.BinarySearch(l.holes[key], r.Offset); {
	case found == open:
	case open:
		l.holes[key] = slices.Insert(l.holes[key], i, r.Offset)
	case len(l.holes[key]) == 1:
		delete(l.holes, key)
	default:
		l.holes[key] = slices.Delete(l.holes[key], i, i+1)
	}
}

// Past returns a stream's watermark after a record of a partition, for the reactions with these tags.
func (l *Ledger) Past(r *client.Record, stream, partition, tags string) *Watermark {
	var holes []int64
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range [...]holeKey{holeKeyOf(r, stream), holeKeyOf(r, "")} {
		n, _ := slices.BinarySearch(l.holes[key], r.Offset)
		holes = append(holes, l.holes[key][:min(n, MaxHoles+1)]...)
	}
	slices.Sort(holes)
	w := &Watermark{partition, int64(r.LeaderEpoch), r.Offset + 1, tags, slices.Compact(holes)}
	if len(w.holes) > MaxHoles {
		w.next, w.holes = w.holes[MaxHoles], w.holes[:MaxHoles]
	}
	return w
}

// Unwritten returns the watermarks that wait for the event after a version of a stream.
func (l *Ledger) Unwritten(stream string, version client.Expected) Watermarks {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, streams := range l.unwritten {
		if u, found := streams[stream]; found && u.version == version {
			return slices.Clone(u.list)
		}
	}
	return nil
}

// SetUnwritten replaces the unwritten watermarks of a stream.
func (l *Ledger) SetUnwritten(stream string, version client.Expected, list Watermarks) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.unwritten[0], stream)
	delete(l.unwritten[1], stream)
	if len(list) == 0 {
		return
	}
	if l.unwritten[0] == nil || len(l.unwritten[0]) >= maxUnwritten {
		l.unwritten = [2]map[string]unwritten{{}, l.unwritten[0]}
	}
	l.unwritten[0][stream] = unwritten{version, list}
}
