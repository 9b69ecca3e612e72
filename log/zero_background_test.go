package log

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// heldZerosDisk holds each background write of zeros back until the test sends its outcome.
type heldZerosDisk struct {
	*strictDisk
	outcome chan error
}

type heldZerosFile struct {
	VectorFile
	outcome chan error
}

func (d heldZerosDisk) Vector(file vfs.File) VectorFile {
	return heldZerosFile{d.strictDisk.Vector(file), d.outcome}
}

func (f heldZerosFile) WriteVector(buffers [][]byte, offset int64) error {
	if len(buffers) == 1 && slices.Max(buffers[0]) == 0 {
		if err := <-f.outcome; err != nil {
			return err
		}
	}
	return f.VectorFile.WriteVector(buffers, offset)
}

// Zeros that the disk writes late delay only the group that reaches them, and never replace a record.
func TestLateZeros(t *testing.T) {
	for name, outcome := range map[string]error{"written": nil, "disk full": syscall.ENOSPC, "rejected": syscall.EINVAL, "failed": syscall.EIO} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				config, strict := directConfig(vfs.NewMem())
				disk := heldZerosDisk{strict, make(chan error)}
				config.FS, config.SegmentBytes, config.Fatal = disk, 1<<20, func(error) {}
				l := open(t, config)
				s := l.Shard(1)
				var entries []Entry
				for i := range record.Index(10) {
					entries = append(entries, entry(i+1, 1, 1000))
					appendAll(t, s, entries[i])
				}
				entries = append(entries, entry(11, 1, zeroAheadBytes))
				if err := s.Append(entries[10:]); err != nil {
					t.Fatal(err)
				}
				if synctest.Wait(); s.Durable() != 10 {
					t.Errorf("durable up to %d while zeros are on their way to entry 11", s.Durable())
				}
				disk.outcome <- outcome
				close(disk.outcome)
				synctest.Wait()
				failed := errors.Is(outcome, syscall.EIO)
				if failed {
					entries = entries[:10]
				}
				if int(s.Durable()) != len(entries) || errors.Is(l.failure.err(), syscall.EIO) != failed {
					t.Errorf("durable up to %d, want %d; failure: %v", s.Durable(), len(entries), l.failure.err())
				}
				if err := l.Close(); err != nil && !failed {
					t.Fatal(err)
				}
				l = open(t, config)
				for _, e := range entries {
					wantPin(t, l.Shard(1), e)
				}
			})
		})
	}
}
