package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// A specimen is a stopped node with three segments. The first precedes the snapshots and the Raft logs, the
// second is sealed and in the Raft logs, and the third is the newest.
type specimen struct {
	disk    vfs.FS
	batches []storedBatch
	records []segment.Header // of all segments, in order
}

// A storedBatch is identified by its first record.
type storedBatch struct {
	topic  string
	offset record.Offset
	value  string
	entry  record.Position
}

const specimenSegments = 3

func segmentPath(number int64) string { return DefaultData + "/log/" + segment.Name(number) }

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSpecimen(t *testing.T) *specimen {
	t.Helper()
	p := &specimen{disk: vfs.NewMem()}
	for number := int64(1); number <= specimenSegments; number++ {
		s := open(t, onDisk(p.disk, network.NewPipes()))
		topics := []meta.CreateTopic{{Name: fmt.Sprint("wide-", number), Partitions: 100, ReplicationFactor: -1}}
		if number == 1 {
			topics = append(topics, meta.CreateTopic{Name: "t", Partitions: 1, ReplicationFactor: -1},
				meta.CreateTopic{Name: "events", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{Name: meta.KeyEventStore, Value: new("true")}}})
		}
		_, err := s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: topics})
		noError(t, err)
		p.write(t, s, number)
		for shard := range record.Shard(2) {
			if number == 1 {
				noError(t, s.replication.Group(shard).Compact(number))
			}
		}
		seed := segment.ChecksumSeed(s.replication.Incarnation())
		closeNode(t, s)
		if end := p.readHeaders(t, number, seed); number < specimenSegments {
			changeBytes(t, p.disk, end, 1, flip) // After a torn write, the node begins a new segment.
		}
	}
	return p
}

// write stores entries of one sector and of several, with small and with large footers.
func (p *specimen) write(t *testing.T, s *Server, number int64) {
	t.Helper()
	note := func(topic string, offset record.Offset, value string) {
		info, err := s.log.Shard(1).Info(s.log.Shard(1).Last())
		noError(t, err)
		p.batches = append(p.batches, storedBatch{topic, offset, value, info.Position})
	}
	for _, count := range []int{1, 60} {
		value := strings.Repeat(fmt.Sprintf("value of segment %d;", number), count)
		note("t", produce(t, s, "t", value), value)
		request := &eventstore.AppendRequest{Topic: "events", Key: []byte("key"), Expected: broker.ExpectAny}
		for i := range count {
			id := fmt.Sprintf("event %d of %d in segment %d", i, count, number)
			request.Events = append(request.Events, eventstore.Event{ID: id, Value: []byte(id)})
		}
		result, err := s.broker.Streams().Append(t.Context(), request)
		noError(t, err)
		note("events", record.Offset(result.FirstVersion), request.Events[0].ID)
	}
}

// readHeaders adds a segment's records, and returns where they end.
func (p *specimen) readHeaders(t *testing.T, number int64, seed uint32) record.Position {
	t.Helper()
	file, err := p.disk.Open(segmentPath(number))
	noError(t, err)
	defer file.Close()
	cursor := segment.NewCursor(segment.File{Source: file, Number: number, Seed: seed}, segment.SegmentHeaderBlock, segment.MaxBytes)
	for h, err := cursor.Next(); err == nil; h, err = cursor.Next() {
		p.records = append(p.records, h)
	}
	return segment.PositionAt(number, cursor.Offset())
}

// copy returns a disk that a test may damage.
func (p *specimen) copy(t *testing.T) vfs.FS {
	t.Helper()
	fs := vfs.NewMem()
	clone(t, p.disk, fs, DefaultData)
	return fs
}

func flip(b byte) byte { return b ^ 0x11 }

func zero(byte) byte { return 0 }

// changeBytes reports whether any byte differs afterwards.
func changeBytes(t *testing.T, fs vfs.FS, from record.Position, count int, change func(byte) byte) bool {
	t.Helper()
	number, offset := segment.SplitPosition(from)
	file, err := fs.OpenReadWrite(segmentPath(number), vfs.WriteCategoryUnspecified)
	noError(t, err)
	defer file.Close()
	b := make([]byte, count)
	if _, err := file.ReadAt(b, offset); !errors.Is(err, io.EOF) {
		noError(t, err)
	}
	before := bytes.Clone(b)
	for i := range b {
		b[i] = change(b[i])
	}
	_, err = file.WriteAt(b, offset)
	noError(t, err)
	return !bytes.Equal(before, b)
}

// A spot is a byte in a part of a segment.
type spot struct {
	part   string
	at     record.Position
	record record.Position // that holds it
	isRead bool            // A checksum covers it, and a later record proves that it was synced.
}

func (p *specimen) spots() (all []spot) {
	for i, h := range p.records {
		if number, offset := segment.SplitPosition(h.Position); offset == segment.SegmentHeaderBlock {
			start := segment.PositionAt(number, 0)
			all = append(all, spot{"segment header", start + 2, start, true}, spot{"seal of the previous segment", start + 32, start, true},
				spot{"padding of the segment header", start + 2048, start, false})
		}
		isLast := i == len(p.records)-1
		add := func(part string, offset uint32) {
			all = append(all, spot{fmt.Sprintf("%s of kind %d in shard %d", part, h.Kind, h.Shard), h.Position + record.Position(offset), h.Position, !isLast})
		}
		add("header", 16)
		end, body := segment.HeaderBytes+h.PayloadBytes, h.PayloadBytes-h.TailBytes
		if body > 0 {
			add("batch header", segment.HeaderBytes+4)
			add("batch", segment.HeaderBytes+body-8)
			add("rows", segment.HeaderBytes+body+4)
		}
		if h.Kind == segment.KindCommand {
			add("commands", end-record.TrailerBytes-8)
		}
		if h.TailBytes >= 4 {
			add("end of the footer", end-4)
		}
		if isLast {
			all = append(all, spot{"unused tail", h.Position + record.Position(h.Size()), h.Position + record.Position(h.Size()), false})
		}
	}
	return all
}

// A harm is a way to damage a spot.
type harm struct {
	name   string
	bytes  int // It begins at a multiple of this size if that is a sector.
	change func(byte) byte
}

// TestRecoverAnyDamage damages each part of each record in turn. With -short it takes a sample.
func TestRecoverAnyDamage(t *testing.T) {
	var p *specimen
	bubble.Test(t, func(t *testing.T) { p = newSpecimen(t) })
	const sampleEvery = 31
	cases := 0
	for _, s := range p.spots() {
		for _, h := range []harm{{"a byte", 1, flip}, {"four bytes", 4, flip}, {"a sector", segment.Align, zero}} {
			for _, hasIndex := range []bool{true, false} {
				if cases++; testing.Short() && cases%sampleEvery != 0 {
					continue
				}
				number, offset := segment.SplitPosition(s.at)
				t.Run(fmt.Sprintf("%s in %s at %d:%d, index=%t", h.name, s.part, number, offset, hasIndex), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) { p.checkRecovery(t, s, h, hasIndex) })
				})
			}
		}
	}
}

func (p *specimen) checkRecovery(t *testing.T, s spot, h harm, hasIndex bool) {
	fs, from := p.copy(t), s.at
	if h.bytes == segment.Align {
		from -= from % segment.Align
	}
	changed := changeBytes(t, fs, from, h.bytes, h.change)
	if !hasIndex {
		noError(t, fs.RemoveAll(DefaultData+"/index"))
	}
	found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
	noError(t, err)
	number, offset := segment.SplitPosition(s.record)
	isListed := slices.Contains(found.Damaged, fmt.Sprintf("%s at byte %d", segmentPath(number), offset))
	isCut := slices.Contains(found.Lost, fmt.Sprintf("the log from byte %d of %s on", offset, segmentPath(number)))
	if changed && s.isRead && !isListed && !isCut {
		t.Errorf("the damage is not listed in %+v", found)
	}
	// The later records may be lost only if the damage keeps the node from starting.
	hitsHeader := from < s.record+segment.HeaderBytes
	keepsStarting := h.bytes == 1 || number == 1 && offset > 0 || hasIndex && !hitsHeader && !strings.Contains(s.part, "kind 24")
	if isCut && keepsStarting {
		t.Errorf("the log was cut: %+v", found)
	}
	for _, when := range []string{"after the recovery", "after a rebuild of the index"} {
		node := open(t, onDisk(fs, network.NewPipes()))
		for _, b := range p.batches {
			err := b.read(t, node)
			switch {
			case err == nil:
			case b.entry != s.record && (keepsStarting || b.entry < s.record), b.entry == s.record && len(found.Corrected) > 0:
				t.Errorf("%s, %s@%d: %v; the recovery found %+v", when, b.topic, b.offset, err, found)
			case hasIndex && len(found.Lost) > 0 && !slices.ContainsFunc(found.Records, b.isIn):
				t.Errorf("%s, %s@%d is not listed as lost: %v; the recovery found %+v", when, b.topic, b.offset, err, found)
			}
		}
		_, err := node.broker.Metadata().AutoCreate(t.Context(), "new")
		noError(t, err)
		produce(t, node, "new", when)
		closeNode(t, node)
		noError(t, fs.RemoveAll(DefaultData+"/index"))
	}
}

func (b storedBatch) isIn(lost broker.LostRange) bool {
	return lost.Topic == b.topic && lost.From <= b.offset && b.offset < lost.To
}

// read returns an error unless a node serves the batch.
func (b storedBatch) read(t *testing.T, s *Server) error {
	partition, err := s.broker.Partition(b.topic, 0)
	if err != nil {
		return err
	}
	result := s.broker.Fetch(t.Context(), &broker.FetchRequest{
		MaxBytes: 1, Partitions: []broker.FetchPartition{{Partition: partition, Offset: b.offset, MaxBytes: 1, LeaderEpoch: -1}},
	})
	defer result.Release()
	got := &result.Partitions[0]
	if got.Err != nil {
		return got.Err
	}
	if len(got.Batches) == 0 || record.Batch(got.Batches[0]).BaseOffset() != b.offset || !bytes.Contains(got.Batches[0], []byte(b.value)) {
		return errors.New("the batch is missing")
	}
	return nil
}
