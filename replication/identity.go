package replication

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	identityName        = "identity" // in the data directory
	identityMagic       = "STELAID1"
	identityHeaderBytes = 56
	identityEntryBytes  = 20
	identityMaxMembers  = 128
	identityMaxBytes    = identityHeaderBytes + identityMaxMembers*identityEntryBytes + 4

	// identityStarted is a flag: Raft state has been created, so its absence is a data loss.
	identityStarted = 1

	raftDir = "raft" // directory of Raft state within the data directory
)

// Identity identifies the owner of a data directory.
type Identity struct {
	Node        int32
	Incarnation [16]byte // random; a new data directory gets a new one
	Cluster     [16]byte // zero until the node belongs to a cluster
	DataShards  int      // with which the cluster was formed; 0 until then
	AddedShards int      // that the cluster has added since, as far as this node has opened them
}

func (i *Identity) shards() int { return i.DataShards + i.AddedShards }

// identityFile is the content of the identity file, little-endian:
//
//	 0 magic "STELAID1"     8 node i32   12 data shards u32
//	16 incarnation [16]    32 cluster [16]
//	48 flags u8            49 added shards u8, started added shards u8, zero u8
//	52 member count u32
//	56 members: node i32, incarnation [16] each; then crc u32 of everything before
//
// The members are the nodes that formed the cluster. Nodes that joined later are not included, and a
// cluster that a restore or a recovery has created has none.
type identityFile struct {
	Identity
	started      bool
	addedStarted int // how many of the added shards have Raft state
	members      []transport.Peer
}

// hasStarted reports whether this incarnation has created the Raft state of a shard.
func (f *identityFile) hasStarted(shard record.Shard) bool {
	return f.started && int(shard) <= f.DataShards+f.addedStarted
}

func (f *identityFile) peer() transport.Peer {
	return transport.Peer{Node: f.Node, Incarnation: f.Incarnation}
}

func (f *identityFile) isFormed() bool { return f.Cluster != [16]byte{} }

// OpenIdentity reads the identity of the data directory, or creates one if the directory is new. It returns
// an error if the directory belongs to another node, or contains Raft state but no identity. It also
// completes a rejoin (see ErrRejoin), so nothing else may use the directory at that time.
func OpenIdentity(fs log.FS, dir string, node int32) (*Identity, error) {
	f, err := openIdentity(fs, dir, node)
	if err != nil {
		return nil, err
	}
	return &f.Identity, nil
}

func openIdentity(fs log.FS, dir string, node int32) (*identityFile, error) {
	if err := finishRejoin(fs, dir); err != nil {
		return nil, err
	}
	f, err := readIdentity(fs, dir)
	if errors.Is(err, iofs.ErrNotExist) {
		f, err = newIdentity(fs, dir, node)
	}
	if errors.Is(err, record.ErrCorrupt) {
		if copied, missing := readIdentity(fs, fs.PathJoin(dir, raftDir)); missing == nil {
			f, err = copied, copied.save(fs, dir)
		}
	}
	if err != nil {
		return nil, err
	}
	if f.Node != node {
		return nil, fmt.Errorf("data directory %s belongs to node %d, this is node %d: use another directory", dir, f.Node, node)
	}
	return f, nil
}

// readIdentity reads the identity file in a directory. The error wraps fs.ErrNotExist if there is none.
func readIdentity(fs log.FS, dir string) (*identityFile, error) {
	path := fs.PathJoin(dir, identityName)
	b, err := readFile(fs, path, identityMaxBytes)
	if err != nil {
		return nil, err
	}
	f, err := parseIdentity(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

func newIdentity(fs log.FS, dir string, node int32) (*identityFile, error) {
	if copied, err := readIdentity(fs, fs.PathJoin(dir, raftDir)); err == nil {
		return copied, copied.save(fs, dir)
	}
	if _, err := fs.Stat(fs.PathJoin(dir, raftDir)); err == nil {
		return nil, fmt.Errorf("data directory %s contains raft state but no file %q: restore the file, or empty the directory so that the node rejoins as a new member", dir, identityName)
	}
	if err := fsync.MkdirAll(fs, dir, private.DirMode); err != nil {
		return nil, err
	}
	if err := fs.RemoveAll(fs.PathJoin(dir, registryName)); err != nil { // It may be that of another cluster.
		return nil, err
	}
	f := &identityFile{Node: node}
	if _, err := rand.Read(f.Incarnation[:]); err != nil {
		return nil, fmt.Errorf("generate an incarnation: %w", err)
	}
	return f, f.save(fs, dir)
}

func (f *identityFile) save(fs log.FS, dir string) error {
	return writeFile(fs, fs.PathJoin(dir, identityName), f.bytes())
}

// saveCopy stores a copy of the identity in the raft directory, if that exists, in case the original is lost.
func (f *identityFile) saveCopy(fs log.FS, dir string) error {
	dir = fs.PathJoin(dir, raftDir)
	if _, err := fs.Stat(dir); errors.Is(err, iofs.ErrNotExist) {
		return nil // the copy is written once the directory exists
	}
	return f.save(fs, dir)
}

func (f *identityFile) bytes() []byte {
	b := append([]byte(nil), identityMagic...)
	b = binary.LittleEndian.AppendUint32(b, uint32(f.Node))
	b = binary.LittleEndian.AppendUint32(b, uint32(f.DataShards))
	b = append(b, f.Incarnation[:]...)
	b = append(b, f.Cluster[:]...)
	flags := byte(0)
	if f.started {
		flags |= identityStarted
	}
	b = append(b, flags, byte(f.AddedShards), byte(f.addedStarted), 0)
	b = appendMembers(b, f.members)
	return binary.LittleEndian.AppendUint32(b, record.Castagnoli(0, b))
}

func parseIdentity(b []byte) (*identityFile, error) {
	if len(b) < identityHeaderBytes+4 || string(b[:8]) != identityMagic {
		return nil, fmt.Errorf("identity of %d bytes does not begin with %q: %w", len(b), identityMagic, record.ErrCorrupt)
	}
	body := b[:len(b)-4]
	if crc, got := binary.LittleEndian.Uint32(b[len(body):]), record.Castagnoli(0, body); crc != got {
		return nil, fmt.Errorf("identity crc %08x, computed %08x: %w", crc, got, record.ErrCorrupt)
	}
	f := &identityFile{
		Node:        int32(binary.LittleEndian.Uint32(b[8:])),
		DataShards:  int(binary.LittleEndian.Uint32(b[12:])),
		Incarnation: [16]byte(b[16:32]),
		Cluster:     [16]byte(b[32:48]),
	}
	f.started, f.AddedShards, f.addedStarted = b[48]&identityStarted != 0, int(b[49]), int(b[50])
	members, rest, err := parseMembers(body[52:])
	if err != nil || len(rest) > 0 {
		return nil, fmt.Errorf("identity with %d extra bytes: %w", len(rest), record.ErrCorrupt)
	}
	f.members = members
	return f, nil
}

func appendMembers(b []byte, members []transport.Peer) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(members)))
	for _, m := range members {
		b = binary.LittleEndian.AppendUint32(b, uint32(m.Node))
		b = append(b, m.Incarnation[:]...)
	}
	return b
}

func parseMembers(b []byte) ([]transport.Peer, []byte, error) {
	if len(b) < 4 {
		return nil, nil, fmt.Errorf("member list of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	n := binary.LittleEndian.Uint32(b)
	b = b[4:]
	if n > identityMaxMembers || len(b) < int(n)*identityEntryBytes {
		return nil, nil, fmt.Errorf("%d members in %d bytes: %w", n, len(b), record.ErrCorrupt)
	}
	var members []transport.Peer
	for range n {
		members = append(members, transport.Peer{Node: int32(binary.LittleEndian.Uint32(b)), Incarnation: [16]byte(b[4:20])})
		b = b[identityEntryBytes:]
	}
	return members, b, nil
}

// readFile reads a file of at most limit bytes.
func readFile(fs log.FS, path string, limit int64) (b []byte, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	b, err = io.ReadAll(io.LimitReader(f, limit+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("read %s: more than %d bytes: %w", path, limit, record.ErrTooLarge)
	}
	return b, nil
}

// writeFile replaces a file atomically.
func writeFile(fs log.FS, path string, b []byte) error {
	f, err := fs.Create(path+".new", "stela-raft")
	if err != nil {
		return fmt.Errorf("create %s.new: %w", path, err)
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s.new: %w", path, err)
	}
	if err := fs.Rename(path+".new", path); err != nil {
		return fmt.Errorf("rename %s.new: %w", path, err)
	}
	return fsync.Dir(fs, fs.PathDir(path))
}
