package replication

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

const (
	snapshotMagic       = "STELASNP"
	snapshotHeaderBytes = 64
	snapshotBlock       = 256 << 10 // state bytes per block, each with a CRC
	keptSnapshots       = 2
	snapshotSuffix      = ".snapshot"
	partialSuffix       = ".partial"
	maxConfiguration    = 1 << 20
)

// snapshotMeta is the metadata in a snapshot file.
type snapshotMeta struct {
	Index, Term        uint64
	ConfigurationIndex uint64
	Configuration      []byte // in Raft's encoding
	Applied            uint64 // applied index of the state machine; lower than Index if Raft's own entries follow
	FileBytes          int64
}

func (m *snapshotMeta) id() string { return fmt.Sprintf("%016x-%016x", m.Index, m.Term) }

func (m *snapshotMeta) raftMeta() *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: 1, ID: m.id(), Index: m.Index, Term: m.Term,
		Configuration:      raft.DecodeConfiguration(m.Configuration),
		ConfigurationIndex: m.ConfigurationIndex,
		Size:               m.FileBytes,
	}
}

// snapshotStore implements raft.SnapshotStore in a directory. A snapshot contains the state of the state
// machine, but no payload. File format, little-endian:
//
//	 0 magic "STELASNP"   8 version u32 1    12 configuration bytes u32
//	16 index u64         24 term u64         32 configuration index u64
//	40 applied u64       48 zero [12]        60 crc u32 of 0..59 and of the configuration
//	64 configuration
//	   blocks: bytes u32, crc u32, state     the last one has 0 bytes; its crc covers all crcs before
//
// Files are written under a temporary name, synced and renamed, so a file with a snapshot's name is complete.
// The two newest snapshots are kept. It is safe for concurrent use.
type snapshotStore struct {
	fs        log.FS
	dir       string
	logger    *slog.Logger
	fatal     func(error) // called when a sync fails, since the content of the disk is unknown then
	lastIndex uint64      // index of the newest snapshot at startup, even if it cannot be read

	mu   sync.Mutex // guards list and refs
	list []*snapshotMeta
	refs map[string]int // number of followers that are installing a snapshot, by ID; such snapshots are not removed
}

// openSnapshotStore reads the headers of all snapshots. Unreadable files are ignored but not removed.
// Incomplete files are removed.
func openSnapshotStore(fs log.FS, dir string, logger *slog.Logger, fatal func(error)) (*snapshotStore, error) {
	if err := fsync.Mkdir(fs, dir, private.DirMode); err != nil {
		return nil, err
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	s := &snapshotStore{fs: fs, dir: dir, logger: logger, fatal: fatal, refs: map[string]int{}}
	for _, name := range names {
		if strings.HasSuffix(name, partialSuffix) {
			if err := fs.Remove(fs.PathJoin(dir, name)); err != nil {
				return nil, fmt.Errorf("remove an unfinished snapshot: %w", err)
			}
		}
		if !strings.HasSuffix(name, snapshotSuffix) {
			continue
		}
		if at, err := strconv.ParseUint(name[:strings.IndexAny(name, "-.")], 16, 64); err == nil {
			s.lastIndex = max(s.lastIndex, at)
		}
		meta, state, err := s.openRepairing(fs.PathJoin(dir, name))
		if err == nil {
			err = state.Close()
		}
		if errors.Is(err, record.ErrCorrupt) {
			logger.Warn("ignoring unreadable snapshot", "file", fs.PathJoin(dir, name), "error", err)
			continue
		}
		if err != nil {
			return nil, err
		}
		s.list = append(s.list, meta)
	}
	s.sort()
	return s, nil
}

// sort sorts the list with the newest snapshot first. The caller holds s.mu or is the only user.
func (s *snapshotStore) sort() {
	slices.SortFunc(s.list, func(a, b *snapshotMeta) int { return strings.Compare(b.id(), a.id()) })
}

func (s *snapshotStore) path(id string) string { return s.fs.PathJoin(s.dir, id+snapshotSuffix) }

// newest returns the newest snapshot, or nil.
func (s *snapshotStore) newest() *snapshotMeta {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) == 0 {
		return nil
	}
	return s.list[0]
}

// lastEntry returns the last entry of the newest snapshot, or zeros.
func (s *snapshotStore) lastEntry() (index, term uint64) {
	if meta := s.newest(); meta != nil {
		return meta.Index, meta.Term
	}
	return 0, 0
}

func (s *snapshotStore) find(id string) *snapshotMeta {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.list {
		if m.id() == id {
			return m
		}
	}
	return nil
}

// List implements raft.SnapshotStore.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	metas := make([]*raft.SnapshotMeta, len(s.list))
	for i, m := range s.list {
		metas[i] = m.raftMeta()
	}
	return metas, nil
}

// Open implements raft.SnapshotStore. The returned reader verifies the data.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.openRepairing(s.path(id))
	if err != nil {
		return nil, nil, err
	}
	return meta.raftMeta(), state, nil
}

// verify reads a whole file. The error wraps record.ErrCorrupt if the file is damaged.
func (s *snapshotStore) verify(path string) error {
	_, state, err := s.openState(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, state)
	if err = errors.Join(err, state.Close()); err != nil {
		return fmt.Errorf("verify snapshot %s: %w", path, err)
	}
	return nil
}

// addReceived adds a snapshot file that was received and verified.
func (s *snapshotStore) addReceived(partial string) (*snapshotMeta, error) {
	meta, err := s.readMeta(partial)
	if err != nil {
		return nil, err
	}
	return meta, s.commit(partial, meta)
}

// commit renames a synced file to its final name and removes old snapshots.
func (s *snapshotStore) commit(partial string, meta *snapshotMeta) error {
	if err := s.fs.Rename(partial, s.path(meta.id())); err != nil {
		return fmt.Errorf("rename %s: %w", partial, err)
	}
	if err := fsync.Dir(s.fs, s.dir); err != nil {
		s.fatal(err)
		return err
	}
	s.mu.Lock()
	s.list = slices.DeleteFunc(s.list, func(m *snapshotMeta) bool { return m.id() == meta.id() })
	s.list = append(s.list, meta)
	s.sort()
	s.mu.Unlock()
	s.removeOld()
	return nil
}

// removeOld removes all but the newest snapshots, except for those in use.
func (s *snapshotStore) removeOld() {
	s.mu.Lock()
	var old []*snapshotMeta
	for i := keptSnapshots; i < len(s.list); {
		if m := s.list[i]; s.refs[m.id()] == 0 {
			old = append(old, m)
			s.list = slices.Delete(s.list, i, i+1)
			continue
		}
		i++
	}
	s.mu.Unlock()
	for _, m := range old {
		if err := s.fs.Remove(s.path(m.id())); err != nil {
			s.logger.Warn("cannot remove an old snapshot", "file", s.path(m.id()), "error", err)
		}
	}
}

// acquire prevents the removal of a snapshot until release is called. meta is nil if it does not exist.
func (s *snapshotStore) acquire(id string) (meta *snapshotMeta, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.list {
		if m.id() != id {
			continue
		}
		s.refs[id]++
		return m, func() {
			s.mu.Lock()
			if s.refs[id]--; s.refs[id] == 0 {
				delete(s.refs, id)
			}
			s.mu.Unlock()
			s.removeOld()
		}
	}
	return nil, nil
}

// readAt returns up to n bytes of a snapshot file, for another node.
func (s *snapshotStore) readAt(id string, offset int64, n int) ([]byte, error) {
	meta := s.find(id)
	if meta == nil || offset < 0 || offset > meta.FileBytes {
		return nil, fmt.Errorf("snapshot %s at %d: %w", id, offset, log.ErrNotFound)
	}
	f, err := s.fs.Open(s.path(id))
	if err != nil {
		return nil, fmt.Errorf("open snapshot %s: %w", id, err)
	}
	b := make([]byte, min(int64(n), meta.FileBytes-offset))
	_, err = f.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("read snapshot %s: %w", id, err)
	}
	return b, nil
}

func (s *snapshotStore) readMeta(path string) (*snapshotMeta, error) {
	meta, state, err := s.openState(path)
	if err != nil {
		return nil, err
	}
	return meta, state.Close()
}

// openState opens a file and reads its header.
func (s *snapshotStore) openState(path string) (*snapshotMeta, *stateReader, error) {
	return s.open(path, false)
}

// openRepairing is like openState, but corrects single wrong bits while reading, since this may be the only
// copy.
func (s *snapshotStore) openRepairing(path string) (*snapshotMeta, *stateReader, error) {
	return s.open(path, true)
}

func (s *snapshotStore) open(path string, repair bool) (*snapshotMeta, *stateReader, error) {
	f, err := s.fs.Open(path)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot %s: %w", path, err)
	}
	r := &stateReader{file: f, source: bufio.NewReaderSize(f, 64<<10), sum: crc32.NewIEEE()}
	if repair {
		r.onRepair = func() {
			s.logger.Warn("corrected a damaged bit in a snapshot: check this node's disk", "file", path)
		}
	}
	meta, err := r.header()
	if err == nil {
		info, statErr := f.Stat()
		if statErr == nil {
			meta.FileBytes = info.Size()
			return meta, r, nil
		}
		err = statErr
	}
	return nil, nil, errors.Join(fmt.Errorf("snapshot %s: %w", path, err), f.Close())
}

// stateReader reads the state in a snapshot and verifies each block before returning it.
type stateReader struct {
	file     io.Closer
	source   *bufio.Reader
	block    []byte // unread part of the current block
	buffer   []byte
	sum      hash.Hash32 // checksum of the blocks' checksums
	done     bool
	onRepair func() // called when a wrong bit was corrected; if nil, nothing is corrected
}

func (r *stateReader) header() (*snapshotMeta, error) {
	if r.onRepair != nil {
		start, _ := r.source.Peek(maxRepairableHeader) // returns fewer bytes at the end of the file; errors are returned by the next read
		if repairSnapshotHeader(start) {               // in place, in the reader's buffer
			r.onRepair()
		}
	}
	var b [snapshotHeaderBytes]byte
	if _, err := io.ReadFull(r.source, b[:]); err != nil {
		return nil, truncatedError(err)
	}
	n := binary.LittleEndian.Uint32(b[12:])
	if string(b[:8]) != snapshotMagic || binary.LittleEndian.Uint32(b[8:]) != 1 || n > maxConfiguration {
		return nil, fmt.Errorf("begins with %x: %w", b[:16], record.ErrCorrupt)
	}
	configuration := make([]byte, n)
	if _, err := io.ReadFull(r.source, configuration); err != nil {
		return nil, truncatedError(err)
	}
	crc := binary.LittleEndian.Uint32(b[60:])
	if got := record.Castagnoli(record.Castagnoli(0, b[:60]), configuration); got != crc {
		return nil, fmt.Errorf("header crc %08x, computed %08x: %w", crc, got, record.ErrCorrupt)
	}
	return &snapshotMeta{
		Index: binary.LittleEndian.Uint64(b[16:]), Term: binary.LittleEndian.Uint64(b[24:]),
		ConfigurationIndex: binary.LittleEndian.Uint64(b[32:]), Configuration: configuration,
		Applied: binary.LittleEndian.Uint64(b[40:]),
	}, nil
}

// truncatedError converts an unexpected end of the file to record.ErrCorrupt.
func truncatedError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("file is truncated: %w", record.ErrCorrupt)
	}
	return err
}

func (r *stateReader) Read(b []byte) (int, error) {
	for len(r.block) == 0 {
		if r.done {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(b, r.block)
	r.block = r.block[n:]
	return n, nil
}

func (r *stateReader) next() error {
	var h [8]byte
	if _, err := io.ReadFull(r.source, h[:]); err != nil {
		return truncatedError(err)
	}
	n, crc := binary.LittleEndian.Uint32(h[:]), binary.LittleEndian.Uint32(h[4:])
	if n == 0 {
		if got := r.sum.Sum32(); got != crc && !r.repair(nil, got^crc) {
			return fmt.Errorf("crc of the blocks %08x, computed %08x: %w", crc, got, record.ErrCorrupt)
		}
		r.done = true
		return nil
	}
	if n > snapshotBlock {
		return fmt.Errorf("block of %d bytes, limit %d: %w", n, snapshotBlock, record.ErrCorrupt)
	}
	if r.buffer == nil {
		r.buffer = make([]byte, snapshotBlock)
	}
	if _, err := io.ReadFull(r.source, r.buffer[:n]); err != nil {
		return truncatedError(err)
	}
	if got := record.Castagnoli(0, r.buffer[:n]); got != crc {
		if !r.repair(r.buffer[:n], got^crc) {
			return fmt.Errorf("block crc %08x, computed %08x: %w", crc, got, record.ErrCorrupt)
		}
		binary.LittleEndian.PutUint32(h[4:], record.Castagnoli(0, r.buffer[:n]))
	}
	_, _ = r.sum.Write(h[4:]) // never fails
	r.block = r.buffer[:n]
	return nil
}

// repair corrects a single wrong bit in a block or its checksum, if allowed.
func (r *stateReader) repair(block []byte, diff uint32) bool {
	if r.onRepair == nil || !repairBit(block, diff) {
		return false
	}
	r.onRepair()
	return true
}

func (r *stateReader) Close() error { return r.file.Close() }
