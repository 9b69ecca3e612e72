// Package history tells the histories of a cluster apart. A restore or a recovery goes back to an
// earlier state and begins a new history, which gives the lost offsets and versions to other records.
// A position therefore means something only together with the history in which it was counted.
package history

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// Header has an ID in HTTP. In a request, it is the history of the plain numbers. In a response,
	// it is the cluster's present history, and is left out if that is Original.
	Header = "Stela-History"
	// Tag is the tagged field that has an ID in Kafka's protocol, as an int64.
	Tag = 21333
	// separator needs no escape in a URL, and occurs in no cursor, number or topic name.
	separator = "~"
)

// ErrLost is wrapped by the error for a position that the present history does not share.
var ErrLost = errors.New("the cluster was restored or recovered, and has lost the history that this position belongs to")

// An ID names a history by the time at which it began, in milliseconds since 1970. A counter would
// give two restores of one backup the same ID.
type ID int64

// Original is the history of a cluster that has never gone back.
const Original ID = 0

func (id ID) String() string { return strconv.FormatInt(int64(id), 36) }

// Parse reverses ID.String.
func Parse(text string) (ID, error) {
	number, err := strconv.ParseUint(text, 36, 63)
	if err != nil || ID(number).String() != text {
		return 0, fmt.Errorf("%.40q names no history; pass it exactly as the server sent it", text)
	}
	return ID(number), nil
}

// Mark ties a token to the history. Tokens of Original stay as they are, so all releases share them.
func (id ID) Mark(token string) string {
	if id == Original {
		return token
	}
	return token + separator + id.String()
}

// Cut reverses Mark. It leaves a damaged mark in the token, whose parser then rejects it.
func Cut(marked string) (token string, id ID) {
	if token, mark, found := strings.Cut(marked, separator); found && token != "" {
		if id, err := Parse(mark); err == nil && id != Original {
			return token, id
		}
	}
	return marked, Original
}

// A Fork is the state from which a history began. It is immutable.
type Fork struct {
	ID ID
	// RecoveredFrom is the ID that the cluster had before a recovery, and "" after a restore.
	RecoveredFrom string
	// FirstProducer is above all producer ids of earlier histories.
	FirstProducer int64
	// Ends has the next offset of each partition, by topic ID. A partition that is not listed was empty.
	Ends map[[16]byte][]int64
}

// A Lineage is the forks that led to the present history, the oldest first.
type Lineage []Fork

// Present returns the history that the cluster is writing.
func (l Lineage) Present() ID {
	if len(l) == 0 {
		return Original
	}
	return l[len(l)-1].ID
}

// RecoveredFrom returns the IDs that the cluster had before its recoveries.
func (l Lineage) RecoveredFrom() (clusters []string) {
	for _, fork := range l {
		if fork.RecoveredFrom != "" {
			clusters = append(clusters, fork.RecoveredFrom)
		}
	}
	return clusters
}

// IsEarlierProducer reports whether a producer got its id before the present history.
func (l Lineage) IsEarlierProducer(id int64) bool {
	return len(l) > 0 && id < l[len(l)-1].FirstProducer
}

// ForkedAfter reports whether a restore or a recovery ran after a time.
func (l Lineage) ForkedAfter(t time.Time) bool {
	return len(l) > 0 && int64(l.Present()) > t.UnixMilli()
}

// SharedEnd returns the offset below which a partition has the same records in a history as in the
// present one. It is 0 for a history that is no ancestor, since nothing is known about that.
func (l Lineage) SharedEnd(id ID, topic [16]byte, partition int32) int64 {
	at := slices.IndexFunc(l, func(f Fork) bool { return f.ID == id })
	if at < 0 && id != Original {
		return 0
	}
	end := int64(math.MaxInt64)
	for _, later := range l[at+1:] {
		ends := later.Ends[topic]
		if int(partition) >= len(ends) {
			return 0
		}
		end = min(end, ends[partition])
	}
	return end
}

// Earliest returns the oldest history that has the same records below an offset of a partition as the present one.
// Of all histories in the lineage, it is the one that another cluster is most likely to know.
func (l Lineage) Earliest(topic [16]byte, partition int32, offset int64) ID {
	id := Original
	for _, fork := range l {
		if offset <= l.SharedEnd(id, topic, partition) {
			break
		}
		id = fork.ID
	}
	return id
}

// Check returns an error unless the present history has all records before some offsets of another
// one. The offsets are those of consecutive partitions, from first on.
func (l Lineage) Check(id ID, topic [16]byte, first int32, offsets ...int64) error {
	for i, offset := range offsets {
		partition := first + int32(i)
		if end := l.SharedEnd(id, topic, partition); offset > end {
			return fmt.Errorf("%w: discard what you have read of partition %d from offset %d on, and read it again", ErrLost, partition, end)
		}
	}
	return nil
}
