package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// Opening a log does not read old batches, so Recover has to look for damage in them. It keeps the
// records after the damage, because the node can still serve them.
func TestRecoverReportsDamagedBatches(t *testing.T) {
	const value = "a value that is easy to find"
	for name, test := range map[string]struct {
		overwrite string
		damaged   int
	}{
		"intact":        {"", 0},
		"one byte":      {"#", 1},
		"several bytes": {"########", 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs, pipes := vfs.NewMem(), network.NewPipes()
				s := open(t, onDisk(fs, pipes))
				if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
					t.Fatal(err)
				}
				produce(t, s, "t", value)
				produce(t, s, "t", "later")
				closeNode(t, s)
				path := DefaultData + "/log/" + segment.Name(1)
				overwrite(t, fs, path, value, test.overwrite)

				for _, accept := range []bool{false, true} {
					var checked, total int64
					found, err := Recover(RecoverConfig{
						Data: DefaultData, Storage: fs, Accept: accept, Progress: new(func(done, of int64) { checked, total = done, of }),
					})
					if err != nil || len(found.Damaged) != test.damaged || len(found.Records) > 0 {
						t.Fatalf("accept %t: found %+v, %v; want %d damaged places and no lost records", accept, found, err, test.damaged)
					}
					if test.damaged > 0 && !strings.HasPrefix(found.Damaged[0], path+" at byte ") {
						t.Errorf("damage is reported in %q, want %s", found.Damaged[0], path)
					}
					if checked == 0 || checked > total {
						t.Errorf("progress ended at %d of %d bytes", checked, total)
					}
				}
			})
		})
	}
}

// overwrite replaces the start of the first occurrence of old in a file.
func overwrite(t *testing.T, fs vfs.FS, path, old, replacement string) {
	t.Helper()
	file, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	content, err := io.ReadAll(file)
	at := bytes.Index(content, []byte(old))
	if err != nil || at < 0 {
		t.Fatalf("%s has %q at %d: %v", path, old, at, err)
	}
	if _, err := file.WriteAt([]byte(replacement), int64(at)); err != nil {
		t.Fatal(err)
	}
}

// damagedFooter returns a specimen's disk on which the footer of the first batch's entry is beyond correction.
func damagedFooter(t *testing.T, p *specimen) vfs.FS {
	t.Helper()
	fs := p.copy(t)
	h := p.records[slices.IndexFunc(p.records, func(h segment.Header) bool { return h.Position == p.batches[0].entry })]
	changeBytes(t, fs, h.Position+record.Position(segment.HeaderBytes+h.PayloadBytes-h.TailBytes), 16, flip)
	return fs
}

func TestRecoverChecksBeforeItsFirstWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var writes atomic.Int64
		fs := errorfs.Wrap(damagedFooter(t, newSpecimen(t)), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && !strings.HasSuffix(op.Path, "LOCK") {
				writes.Add(1)
			}
			if op.Kind == errorfs.OpOpen && strings.Contains(op.Path, "shard-001") {
				return syscall.EIO
			}
			return nil
		}))
		_, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
		if !errors.Is(err, syscall.EIO) || errors.Is(err, ErrRecovering) || !strings.Contains(err.Error(), "nothing was changed") || writes.Load() > 0 {
			t.Errorf("%d writes, and the error %v", writes.Load(), err)
		}
	})
}

func TestRecoverAdmitsItsChanges(t *testing.T) {
	for _, failing := range []string{log.CutName, segment.Name(1), "shard-001"} {
		t.Run(failing, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				p := newSpecimen(t)
				fs := damagedFooter(t, p)
				_, err := Recover(RecoverConfig{Data: DefaultData, Accept: true, Storage: errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWriteAt) && strings.Contains(op.Path, failing) {
						return errors.New("the disk has failed; nothing was changed")
					}
					return nil
				}))})
				if !errors.Is(err, ErrRecovering) || strings.Contains(err.Error(), "nothing was changed") || !strings.Contains(err.Error(), "must be repeated") {
					t.Fatalf("the recovery says %v", err)
				}
				wantNoStart(t, onDisk(fs, network.NewPipes()), "must be run again")
				found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
				if err != nil || !slices.Equal(found.Records, []broker.LostRange{{Topic: "t", From: 0, To: 1}}) {
					t.Fatalf("the second recovery: %+v, %v", found, err)
				}
				s := open(t, onDisk(fs, network.NewPipes()))
				defer closeNode(t, s)
				for _, b := range p.batches[1:] {
					noError(t, b.read(t, s))
				}
			})
		})
	}
}

// After a crash, the index lags behind the log, and does not know the records that follow the damage.
func TestRecoverListsUnappliedRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s := open(t, onDisk(fs, network.NewPipes()))
		for _, topic := range []string{"t", "later"} {
			_, err := s.broker.Metadata().AutoCreate(t.Context(), topic)
			noError(t, err)
		}
		produce(t, s, "t", "kept")
		produce(t, s, "t", "damaged")
		info, err := s.log.Shard(1).Info(s.log.Shard(1).Last())
		noError(t, err)
		produce(t, s, "t", "after the damage")
		produce(t, s, "later", "after the damage")
		closeNode(t, s)
		noError(t, fs.RemoveAll(DefaultData+"/index"))
		changeBytes(t, fs, info.Position+record.Position(segment.HeaderBytes+info.Bytes-16), 16, flip)
		for _, accept := range []bool{false, true} {
			found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: accept})
			if want := []broker.LostRange{{Topic: "t", From: 1, To: 3}, {Topic: "later", From: 0, To: 1}}; err != nil || !slices.Equal(found.Records, want) {
				t.Fatalf("accept %t: found %+v, %v; want the loss of %v", accept, found, err, want)
			}
		}
	})
}

// New nodes copy every entry, so none of them may stay unreadable.
func TestNodesJoinAfterRecoveryOfDamage(t *testing.T) {
	footer := func(info log.EntryInfo) uint32 { return info.Bytes - 16 }
	batch := func(log.EntryInfo) uint32 { return 32 }
	t.Run("footer", func(t *testing.T) { joinAfterDamage(t, footer, true) })
	t.Run("batch", func(t *testing.T) { joinAfterDamage(t, batch, true) })
	t.Run("batch that the index has not reached", func(t *testing.T) { joinAfterDamage(t, batch, false) })
}

func joinAfterDamage(t *testing.T, place func(log.EntryInfo) uint32, hasIndex bool) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.stop()
		shard := c.nodes[1].log.Shard(1)
		info, err := shard.Info(shard.Last() - 5)
		noError(t, err)
		c.stop()
		changeBytes(t, c.disks[1], info.Position+record.Position(segment.HeaderBytes+place(info)), 16, flip)
		if !hasIndex {
			noError(t, c.disks[1].RemoveAll(DefaultData+"/index"))
		}
		_, err = Recover(RecoverConfig{Data: DefaultData, Accept: true, Storage: errorfs.Wrap(c.disks[1], errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, log.CutName) {
				return syscall.EIO
			}
			return nil
		}))})
		if !errors.Is(err, ErrRecovering) {
			t.Fatalf("the interrupted recovery says %v", err)
		}
		found, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[1]})
		if want := []broker.LostRange{{Topic: "t", From: 4, To: 5}}; err != nil || !found.Cluster || !slices.Equal(found.Records, want) {
			t.Fatalf("found %+v, %v; want the loss of %v", found, err, want)
		}
		c.separate(1, false)
		c.disks[2], c.disks[3] = vfs.NewMem(), vfs.NewMem()
		for node := range c.disks {
			c.start(node)
		}
		c.ready()
		noError(t, c.nodes[1].membership.Drain(t.Context(), 1))
		time.Sleep(10 * time.Second)
		want := []string{"0=0", "1=1", "2=2", "3=3", "5=5", "6=6", "7=7", "8=8", "9=9"}
		if leader := c.leading(); leader == c.nodes[1] || !slices.Equal(values(t, leader, "t"), want) {
			t.Errorf("node %d leads with %v, want a new node with %v", leader.config.Node, values(t, leader, "t"), want)
		}
	})
}

func TestRecoverShortenedSegment(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newSpecimen(t)
		fs := p.copy(t)
		original, err := p.disk.Open(segmentPath(1))
		noError(t, err)
		shortened, err := fs.Create(segmentPath(1), vfs.WriteCategoryUnspecified)
		noError(t, err)
		_, end := segment.SplitPosition(p.batches[2].entry)
		_, err = io.CopyN(shortened, original, end+100)
		noError(t, errors.Join(err, original.Close(), shortened.Close()))
		found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
		if want := []broker.LostRange{{Topic: "t", From: 1, To: 2}, {Topic: "events", From: 1, To: 61}}; err != nil || !slices.Equal(found.Records, want) {
			t.Fatalf("found %+v, %v; want the loss of %v", found, err, want)
		}
		s := open(t, onDisk(fs, network.NewPipes()))
		defer closeNode(t, s)
		for _, b := range slices.Concat(p.batches[:2], p.batches[4:]) {
			noError(t, b.read(t, s))
		}
	})
}

// A rewrite replaces runs, and the damaged entry may hold either of them.
func TestRecoverDamageInCompactedTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := &specimen{disk: vfs.NewMem()}
		s := open(t, onDisk(p.disk, network.NewPipes()))
		_, err := s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{{
			Name: "t", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{
				{Name: "cleanup.policy", Value: new("compact")}, {Name: "segment.ms", Value: new("1")}, {Name: "min.cleanable.dirty.ratio", Value: new("0")},
			},
		}}})
		noError(t, err)
		for round := range 3 {
			for _, key := range []string{"changed", fmt.Sprint("kept-", round), "changed"} {
				produceKeyed(t, s, "t", key, key)
			}
			if round == 1 {
				noError(t, s.replication.Group(1).Snapshot())
			}
			time.Sleep(time.Minute)
		}
		want, seed := values(t, s, "t"), segment.ChecksumSeed(s.replication.Incarnation())
		closeNode(t, s)
		p.readHeaders(t, 1, seed)
		for _, h := range p.records {
			if h.Shard != 1 || h.Kind != segment.KindCommand {
				continue
			}
			for _, hasIndex := range []bool{true, false} {
				fs := p.copy(t)
				changeBytes(t, fs, h.Position+record.Position(segment.HeaderBytes+h.PayloadBytes-16), 16, flip)
				if !hasIndex {
					noError(t, fs.RemoveAll(DefaultData+"/index"))
				}
				found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
				if err != nil {
					t.Errorf("entry %d, index=%t: %v", h.Index, hasIndex, err)
					continue
				}
				noError(t, fs.RemoveAll(DefaultData+"/index"))
				s = open(t, onDisk(fs, network.NewPipes()))
				got := values(t, s, "t")
				if missing := slices.DeleteFunc(slices.Clone(want), func(v string) bool { return slices.Contains(got, v) }); hasIndex && len(missing) > min(1, len(found.Records)) {
					t.Errorf("entry %d: %v are missing; the recovery found %+v", h.Index, missing, found)
				}
				closeNode(t, s)
			}
		}
	})
}
