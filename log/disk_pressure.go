package log

import "github.com/stela-db/stela/log/segment"

// Pressure says how urgently a disk needs the space of dead records. Nodes exchange these numbers.
type Pressure uint8

// The levels of pressure, in ascending order.
const (
	DiskRoomy     Pressure = iota
	DiskCrowded            // Less than a quarter is free.
	DiskShort              // It is crowded, and takes only a few more segments.
	DiskFull               // It takes no new records, but still copies of live ones.
	DiskExhausted          // What is left is needed for deletions and other required writes.
)

const (
	crowdedShare  = 0.75
	shortSegments = 16
)

// Pressure returns the state of the log's disk, or DiskRoomy if the file system cannot tell.
func (l *Log) Pressure() Pressure {
	switch available := l.AvailableBytes(); {
	case available == 0 && !l.takesCopies():
		return DiskExhausted
	case available == 0:
		return DiskFull
	case l.UsedShare() <= crowdedShare:
		return DiskRoomy
	case available < shortSegments*l.config.SegmentBytes:
		return DiskShort
	}
	return DiskCrowded
}

// takesCopies reports whether a full disk has more than a quarter of a segment to lend. Moving
// records takes room before it makes room, so without a loan dead records would stay for good.
func (l *Log) takesCopies() bool { return l.reserveRoom() > l.config.SegmentBytes/4 }

// LendableBytes returns the size of the largest dead letters that a full disk takes at once. They may
// go deeper into the reserve than moved records, which would otherwise leave them nothing.
func (l *Log) LendableBytes() int64 {
	room := l.reserveRoom()
	if _, free := l.DiskSize(); l.config.NoReserve && free >= 0 { // The segment has no space of its own.
		room = min(room, free)
	}
	return max(0, room-l.config.SegmentBytes/8)
}

// reserveRoom returns how many bytes a full disk takes in one piece: a whole segment if the prepared
// one may be started, and otherwise the rest of the active one.
func (l *Log) reserveRoom() int64 {
	size := l.config.SegmentBytes
	usage, err := l.config.FS.GetDiskUsage(l.config.Dir)
	if err == nil && l.writer.preparer.err() == nil {
		// Starting the prepared segment allocates another one if it fits, and the index needs room too.
		if usage.AvailBytes < uint64(size) || usage.AvailBytes-uint64(size) >= l.config.reservedBytes(usage)/8 {
			return size
		}
	}
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	if l.writer.mustRoll {
		return 0
	}
	_, offset := segment.SplitPosition(l.writer.end)
	return size - offset
}
