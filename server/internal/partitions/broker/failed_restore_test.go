package broker

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/replication"
)

// A restore that meets a damaged entry is repeated after a pause. Until then runs are missing, but their records have not moved.
func TestSegmentStaysAfterFailedRestore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const segment = 3
		n, s := filledShard(t)
		n.moveOutOf(segment-1, 0) // the partition counts as rewritten
		if err := s.group.Snapshot(); err != nil {
			t.Fatal(err)
		}
		n.wantLive(segment)
		at := s.machine.Applied()
		entries := n.entriesBefore(t, s, at+1)
		write, release, err := s.machine.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var state bytes.Buffer
		err = write(&state)
		if release(); err != nil {
			t.Fatal(err)
		}

		err = s.machine.Restore(bytes.NewReader(state.Bytes()), at, func(func(replication.Committed) error) error { return syscall.EIO })
		if !errors.Is(err, syscall.EIO) {
			t.Fatalf("first restore: %v", err)
		}
		n.wantLive(segment)

		err = s.machine.Restore(&state, at, func(visit func(replication.Committed) error) error {
			for _, e := range entries {
				if err := visit(e); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if dead, err := n.cleaner.CheckDead(segment - 1); !dead || err != nil {
			t.Errorf("after the second restore, the emptied segment stays: %v", err)
		}
	})
}
