package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	iofs "io/fs"
	"time"

	"github.com/stela-db/stela/log/record"
)

// The file raft/log-end holds a lower bound of the log's end, by which a start detects that the log was shortened.
// It is written at intervals, and before a snapshot takes effect: the entries that a snapshot needs may be outside
// the Raft log, where nothing else shows that they are missing.

const (
	logEndName = "log-end" // in the raft directory
	// logEndInterval is the interval at which the end of the log is recorded.
	logEndInterval = 5 * time.Second
)

func (n *Node) logEndPath() string {
	return n.config.FS.PathJoin(n.config.Dir, raftDir, logEndName)
}

// readLogEnd returns the recorded lower bound of the log's end, or 0 if there is none.
func (n *Node) readLogEnd() (record.Position, error) {
	b, err := readFile(n.config.FS, n.logEndPath(), 12)
	if errors.Is(err, iofs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if len(b) != 12 || record.Castagnoli(0, b[:8]) != binary.LittleEndian.Uint32(b[8:]) {
		n.config.Logger.Warn("cannot read the recorded log end: writing a new one", "file", n.logEndPath())
		return 0, nil
	}
	return record.Position(binary.LittleEndian.Uint64(b)), nil
}

// writeLogEnd records the position up to which the log is durable.
func (n *Node) writeLogEnd(end record.Position) error {
	b := binary.LittleEndian.AppendUint64(nil, uint64(end))
	return writeFile(n.config.FS, n.logEndPath(), binary.LittleEndian.AppendUint32(b, record.Castagnoli(0, b)))
}

// recordLogEnd updates the file if the log has grown.
func (n *Node) recordLogEnd() error {
	n.logEndLock <- struct{}{}
	defer func() { <-n.logEndLock }()
	end := n.config.Log.Stats().DurableEnd
	if end <= n.recordedLogEnd {
		return nil
	}
	if err := n.writeLogEnd(end); err != nil {
		return fmt.Errorf("record the log end: %w", err)
	}
	n.recordedLogEnd = end
	return nil
}

// tryRecordLogEnd only logs an error: the previous bound is still valid, and a full disk needs snapshots to get
// space back.
func (n *Node) tryRecordLogEnd() {
	if err := n.recordLogEnd(); err != nil {
		n.config.Logger.Warn("keeping the previous log end", "error", err)
	}
}

// runLogEndWriter records the end of the log at intervals, independently of appends. If the end of the log is
// lost, entries written after the last recording are only missed if they had been applied. It runs until the
// node is closed.
func (n *Node) runLogEndWriter() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ended := false; !ended; {
		select {
		case <-timer.C:
			timer.Reset(logEndInterval)
		case <-n.ctx.Done():
			ended = true
		}
		if n.config.Log.CheckSpace() == nil {
			n.tryRecordLogEnd()
		}
	}
}
