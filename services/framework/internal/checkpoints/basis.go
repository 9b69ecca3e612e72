package checkpoints

import (
	"cmp"

	"github.com/stela-db/stela/client"
)

// A Basis says what a checkpoint relies on besides its inputs. A recovery may keep the checkpoint and lose either.
type Basis struct {
	// Cluster is the cluster's ID, marked with the history in which the offsets were counted.
	Cluster string `json:"cluster"`
	// Decided is an offset after the checkpoint's decisions, in its partition of the service's topic.
	Decided int64 `json:"decided"`
}

// Required returns the offsets that the log must still have reached for all checkpoints to be true, by
// Basis.Cluster. It leaves out the topics that do not have the given ids.
func (l *Log) Required(ids map[string]string, own string) map[string]client.Offsets {
	l.mu.Lock()
	defer l.mu.Unlock()
	required := map[string]client.Offsets{}
	for track, basis := range l.bases {
		passed := l.checkpoints[track].Within(ids, own).Offsets
		if basis == nil || len(passed) == 0 {
			continue
		}
		if required[basis.Cluster] == nil {
			required[basis.Cluster] = client.Offsets{}
		}
		ends := required[basis.Cluster]
		raise := func(topic string, partition int32, offset int64) {
			ends.Set(topic, partition, max(offset, ends.Offset(topic, partition)))
		}
		raise(own, track.Partition, basis.Decided)
		for topic, offsets := range passed {
			for partition, offset := range offsets {
				raise(topic, int32(partition), offset)
			}
		}
	}
	return required
}

// First returns the checkpoint to which a track goes back after a loss. An added reaction must not get the inputs from before its time.
func (l *Log) First(t Track) Checkpoint {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first(t)
}

// first needs l.mu.
func (l *Log) first(t Track) Checkpoint {
	return *cmp.Or(l.reactions[t.Reaction].First, &Checkpoint{})
}

// Reset takes all tracks back to their first checkpoints, and returns the entries that do the same in the topic.
func (l *Log) Reset() (entries []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for track := range l.checkpoints {
		l.checkpoints[track] = l.first(track)
		entries = append(entries, track.Entry(l.first(track)))
	}
	clear(l.bases)
	clear(l.reached)
	return entries
}
