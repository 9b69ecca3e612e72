package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// copies is a RepairSource with these entries.
type copies struct {
	entries  map[record.Index]Entry
	noBatch  bool // simulates nodes with feature level 0, which cannot be asked for a batch
	batches  atomic.Int64
	payloads atomic.Int64
}

func (c *copies) Batch(_ context.Context, _ record.Shard, row *record.BatchInfo) ([]byte, error) {
	if c.noBatch {
		return nil, errors.New("nobody answers calls of this kind")
	}
	c.batches.Add(1)
	for _, e := range c.entries {
		tail, err := record.ParseFooter(e.Payload)
		if err != nil {
			return nil, err
		}
		for i := range tail.BatchCount() {
			if r := tail.Batch(i); r.Partition == row.Partition && r.BaseOffset == row.BaseOffset {
				return e.Payload[r.Position:][:r.Bytes], nil
			}
		}
	}
	return nil, ErrNotFound
}

func (c *copies) Entry(_ context.Context, _ record.Shard, i record.Index) (Entry, error) {
	c.payloads.Add(1)
	e, ok := c.entries[i]
	if !ok {
		return Entry{}, ErrNotFound
	}
	return e, nil
}

// damage changes bytes of a record on disk.
func damage(t testing.TB, fs FS, pos record.Position, change func(b []byte)) {
	t.Helper()
	number, offset := segment.SplitPosition(pos)
	f, err := fs.OpenReadWrite(segmentPath(number), vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2048)
	n, err := readAt(f, b, offset)
	if err != nil {
		t.Fatal(err)
	}
	change(b[:n])
	if _, err := f.WriteAt(b[:n], offset); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// Whatever part of a record is damaged, readers get the original data, and so do later readers without other
// nodes.
func TestDamageIsRepaired(t *testing.T) {
	flip := func(at int) func([]byte) { return func(b []byte) { b[at] ^= 4 } }
	for name, change := range map[string]func([]byte){
		"header":           flip(17),
		"checksum":         flip(2),
		"batch":            flip(segment.HeaderBytes + 100),
		"offset of batch":  flip(segment.HeaderBytes + 7),
		"length of batch":  flip(segment.HeaderBytes + 9),
		"tail":             flip(segment.HeaderBytes + 61 + 1000 + 3),
		"trailer":          flip(segment.HeaderBytes + 61 + 1000 + 48 + 23),
		"a sector":         func(b []byte) { clear(b[512:1024]) },
		"the first sector": func(b []byte) { copy(b, bytes.Repeat([]byte{0xa5}, 512)) },
		"everything":       func(b []byte) { clear(b[:1536]) },
	} {
		for reader, read := range map[string]func(*Shard, EntryInfo, Entry) ([]byte, error){
			"pin": func(s *Shard, info EntryInfo, _ Entry) ([]byte, error) {
				b, f, err := s.Pin(info.Index, info.Term)
				if err != nil {
					return nil, err
				}
				defer f.Release()
				return bytes.Clone(b), nil
			},
			"run": func(s *Shard, info EntryInfo, e Entry) ([]byte, error) {
				b, f, err := s.ReadSequential(info.Index, info.Position, 0, 1061)
				if err != nil {
					return nil, err
				}
				defer f.Release()
				return append(bytes.Clone(b), e.Payload[1061:]...), nil
			},
			"tail": func(s *Shard, info EntryInfo, e Entry) ([]byte, error) {
				b, f, err := s.PinTail(info.Index, info.Term)
				if err != nil {
					return nil, err
				}
				defer f.Release()
				if name != "tail" && name != "trailer" && name != "everything" { // the damaged part was not read
					payload, f, err := s.Pin(info.Index, info.Term)
					if err != nil {
						return nil, err
					}
					defer f.Release()
					return bytes.Clone(payload), nil
				}
				return append(bytes.Clone(e.Payload[:1061]), b...), nil
			},
			"check": func(s *Shard, info EntryInfo, e Entry) ([]byte, error) {
				return e.Payload, s.log.CheckSegment(context.Background(), SegmentOf(info.Position), func(int) error { return nil })
			},
		} {
			for _, old := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/%v", name, reader, old), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) {
						fs := vfs.NewMem()
						config := testConfig(fs)
						l := open(t, config)
						s := l.Shard(1)
						other := &copies{entries: map[record.Index]Entry{}, noBatch: old}
						for i := range record.Index(5) {
							e := entry(i+1, 1, 1000)
							other.entries[e.Index] = e
							appendAll(t, s, e)
						}
						l.SetRepairSource(other)
						info, err := s.Info(3)
						if err != nil {
							t.Fatal(err)
						}
						damage(t, fs, info.Position, change)
						b, err := read(s, info, other.entries[3])
						if err != nil || !bytes.Equal(b, other.entries[3].Payload) {
							t.Fatalf("%d bytes, %v", len(b), err)
						}
						synctest.Wait()
						if stats := l.Stats(); stats.Damaged != 1 || stats.Repaired != 1 || stats.Unrepaired != 0 {
							t.Errorf("damaged %d, repaired %d, unrepaired %d", stats.Damaged, stats.Repaired, stats.Unrepaired)
						}
						if strings.Contains(name, "batch") && !old && other.payloads.Load() > 0 {
							t.Error("a complete entry was fetched for a batch")
						}
						if err := l.Close(); err != nil {
							t.Fatal(err)
						}
						l = open(t, config)
						for i := range record.Index(5) {
							wantPin(t, l.Shard(1), other.entries[i+1])
						}
						if stats := l.Stats(); stats.Damaged != 0 {
							t.Errorf("%d records are damaged on disk", stats.Damaged)
						}
					})
				})
			}
		}
	}
}

// One damaged byte in data read at startup neither stops a node nor requires another one.
func TestStartCorrectsHeaders(t *testing.T) {
	fs := vfs.NewMem()
	l, _ := filled(t, fs, 40, 9000)
	var entries []Entry
	for i := range record.Index(40) {
		entries = append(entries, entry(i+1, 1, 9000))
	}
	segments := l.Segments()
	var infos []EntryInfo
	for i := range entries {
		info, err := l.Shard(1).Info(entries[i].Index)
		if err != nil {
			t.Fatal(err)
		}
		infos = append(infos, info)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	positions := []record.Position{infos[0].Position, infos[20].Position, infos[39].Position}
	for _, s := range segments {
		positions = append(positions, segment.PositionAt(s.Number, 0))
	}
	for _, pos := range positions {
		for _, at := range []int{3, 9, 17, 30, 45} {
			bubble.Test(t, func(t *testing.T) {
				number, _ := segment.SplitPosition(pos)
				disk := with(t, fs, segmentPath(number), readFile(t, fs, segmentPath(number)))
				damage(t, disk, pos, func(b []byte) { b[at] ^= 0x21 })
				l := open(t, testConfig(disk))
				for i := range entries {
					wantPin(t, l.Shard(1), entries[i])
				}
				synctest.Wait()
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
				if !bytes.Equal(readFile(t, disk, segmentPath(number))[:4096], readFile(t, fs, segmentPath(number))[:4096]) {
					t.Errorf("the header of segment %d is still damaged on disk", number)
				}
				l = open(t, testConfig(disk))
				if stats := l.Stats(); stats.Damaged != 0 {
					t.Errorf("byte %d at %d: damaged still", at, pos)
				}
			})
		}
	}
}
