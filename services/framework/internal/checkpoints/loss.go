package checkpoints

import "slices"

// A Truncation says that a restore or a recovery has removed a leader epoch's records from an offset of a partition on.
type Truncation struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Epoch     int32  `json:"epoch"`
	End       int64  `json:"end"`
}

// A Loss lists the truncations that have removed inputs on which the service had decided.
type Loss struct {
	// History is the cluster's history in which an instance has looked for them.
	History     string       `json:"history"`
	Truncations []Truncation `json:"truncations,omitempty"`
}

// IsSettled reports whether an operator has confirmed all of some truncations.
func (l *Log) IsSettled(truncations ...Truncation) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unsettled(truncations)) == 0
}

// IsCleared reports whether an instance has looked for lost inputs in a history, and all that it has found is settled.
func (l *Log) IsCleared(history string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.loss.History == history && len(l.unsettled(l.loss.Truncations)) == 0
}

// settlement returns the entry that settles the recorded loss, and false if none is needed.
func (l *Log) settlement() (Entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := l.unsettled(l.loss.Truncations)
	return Entry{Settled: slices.Concat(l.settled, open)}, len(open) > 0
}

// unsettled needs l.mu.
func (l *Log) unsettled(truncations []Truncation) []Truncation {
	return slices.DeleteFunc(slices.Clone(truncations), func(t Truncation) bool { return slices.Contains(l.settled, t) })
}
