package backup

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// Every object is its magic, the format u32, a body, and a CRC-32C of its key within the chain and of
// all bytes before. The key makes an object that is stored under a wrong name fail the check.
const (
	magic         = "STELABAK"
	format        = 1
	slicesFormat  = 2 // of the objects that only a release with a tier can use
	headerBytes   = len(magic) + 4
	checksumBytes = 4

	// objectBytes is the size at which an object ends, unless one entry is larger. With parallelism it
	// bounds the memory of a backup or a restore.
	objectBytes = 8 << 20
	parallelism = 4
)

// The keys within a chain.
const (
	headKey     = "chain"
	pointsDir   = "points/"
	erasuresDir = "erasures/"
	timeLayout  = "20060102T150405.000Z" // sorts like the times
)

var (
	// ErrDamaged is wrapped by the errors that name a damaged or missing object.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNewerFormat says that a newer release wrote the backup.
	ErrNewerFormat = errors.New("use the release that wrote the backup")
)

// A damageError says what is wrong with an object.
type damageError struct{ key, problem string }

func (e *damageError) Error() string        { return "object " + e.key + " " + e.problem }
func (e *damageError) Is(target error) bool { return target == ErrDamaged }

// beginObject returns the header of an object, in the memory of buffer.
func beginObject(buffer []byte) []byte {
	return binary.LittleEndian.AppendUint32(append(buffer[:0], magic...), format)
}

// needsSlices raises the format of an object that is not sealed yet.
func needsSlices(object []byte) []byte {
	object[len(magic)] = slicesFormat
	return object
}

// sealObject appends the checksum.
func sealObject(key string, b []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, checksum(key, b))
}

func checksum(key string, b []byte) uint32 {
	return record.Castagnoli(record.Castagnoli(0, []byte(key)), b)
}

// openObject returns the body of an object, whose full key is chain followed by key.
func openObject(chain, key string, b []byte) ([]byte, error) {
	end := len(b) - checksumBytes
	if end < headerBytes || string(b[:len(magic)]) != magic || binary.LittleEndian.Uint32(b[end:]) != checksum(key, b[:end]) {
		return nil, &damageError{chain + key, "does not match its checksum"}
	}
	if version := binary.LittleEndian.Uint32(b[len(magic):]); version != format && version != slicesFormat {
		return nil, fmt.Errorf("object %s has format %d, and this release reads %d: %w", chain+key, version, slicesFormat, ErrNewerFormat)
	}
	return b[headerBytes:end], nil
}

func appendJSON(dst []byte, value any) []byte {
	b, _ := json.Marshal(value) // The types of this file cannot fail.
	return append(dst, b...)
}

// A head describes a chain. It is the only object that is overwritten, and a restore does not need it.
type head struct {
	Cluster    string        `json:"cluster"`
	Lineage    []int64       `json:"lineage,omitempty"`   // as in Point
	Origins    []int64       `json:"origins,omitempty"`   // the points that those restores took, in milliseconds
	Former     []string      `json:"former,omitempty"`    // the IDs that the cluster had before recoveries
	Ancestors  []string      `json:"ancestors,omitempty"` // the clusters that this one comes from; see findAncestors
	Damage     string        `json:"damage,omitempty"`    // what a check has found; the chain is being replaced
	Continuous bool          `json:"continuous"`          // It expires.
	Retention  time.Duration `json:"retention,omitempty"` // of the uploading node, in nanoseconds
	Updated    time.Time     `json:"updated"`             // when the chain last grew
	First      time.Time     `json:"first,omitzero"`      // of its first point
	Newest     *Point        `json:"newest,omitempty"`    // nil before the first point, and once the chain has expired

	// Recovered has, for each cluster in Former, the last end of a chain whose entries the recovery has kept, in
	// milliseconds. It is for recoveries what Origins is for restores.
	Recovered map[string]int64 `json:"recovered,omitempty"`
}

// A Point is a state of the cluster that can be restored.
type Point struct {
	Time           time.Time    `json:"time"` // It has all that was acknowledged before.
	Cluster        string       `json:"cluster"`
	Lineage        []int64      `json:"lineage,omitempty"`  // when the cluster and its ancestors were restored, in milliseconds
	FirstShards    int          `json:"firstShards"`        // with which the cluster was formed
	Bytes          int64        `json:"bytes"`              // of the chain up to here
	LogBytes       int64        `json:"logBytes,omitempty"` // of the uploading node; 0 if it is unknown
	ErasureObjects int          `json:"erasureObjects"`     // that the chain has at least
	Shards         []ShardPoint `json:"shards"`             // The metadata comes first.

	SliceBytes int64 `json:"sliceBytes,omitempty"` // of the copies that the chain names, which Bytes leaves out
	OwnSlices  bool  `json:"ownSlices,omitempty"`  // The copies are in the chain's directory.

	// Addresses are the nodes' cluster addresses, at which a take-over asks whether the cluster still works.
	Addresses map[int32]string `json:"addresses,omitempty"`
	// OpenWithoutACL is the uploading node's allow.everyone.if.no.acl.found, with which a missing ACL grants access.
	OpenWithoutACL bool `json:"openWithoutACL,omitempty"`
}

// LacksSlices reports whether a restore keeps records on the disk that the cluster had in its tier.
func (p *Point) LacksSlices() bool {
	return slices.ContainsFunc(p.Shards, func(at ShardPoint) bool { return at.LocalFrom != 0 })
}

// A ShardPoint is a shard's part of a point.
type ShardPoint struct {
	Index record.Index `json:"index"` // of its last entry
	Term  record.Term  `json:"term"`  // at least that of the entry
	// Fingerprint tells the entry from one that a copy of the cluster wrote at that index; 0 if it is unknown.
	Fingerprint uint32 `json:"fingerprint"`
	State       State  `json:"state"`
	// LocalFrom is 0, or an entry after the state from which on a restore ignores new slices, because one
	// has no copy. Their records then stay in the log.
	LocalFrom record.Index `json:"localFrom,omitempty"`
}

// slicesThrough returns the last entry whose slices count.
func (p ShardPoint) slicesThrough() record.Index { return cmp.Or(p.LocalFrom, p.Index+1) - 1 }

// A State is a snapshot of a shard, which is stored in parts.
type State struct {
	Index record.Index `json:"index"`
	ID    string       `json:"id"` // Two nodes' snapshots at the same index differ.
	Parts int          `json:"parts"`
}

func pointKey(at time.Time) string { return pointsDir + at.UTC().Format(timeLayout) }

func shardDir(shard record.Shard) string { return fmt.Sprintf("shard-%03d/", shard) }

func (s State) partKey(shard record.Shard, part int) string {
	return fmt.Sprintf("%s%012d-%s-%d.state", shardDir(shard), s.Index, s.ID, part)
}

// A span names an object with the entries of a shard from first through last.
type span struct {
	first, last record.Index
	// asOf is 0 if the object has all these entries whole. Otherwise it lacks some records that are dead in
	// the snapshots from this index on.
	asOf  record.Index
	bytes int64
}

const spanLayout = "%012d-%012d-%d.log"

func (s span) key(shard record.Shard) string {
	return shardDir(shard) + fmt.Sprintf(spanLayout, s.first, s.last, s.asOf)
}

func parseSpan(name string) (s span, ok bool) {
	_, err := fmt.Sscanf(strings.ReplaceAll(name, "-", " "), "%d %d %d.log", &s.first, &s.last, &s.asOf)
	return s, err == nil && name == fmt.Sprintf(spanLayout, s.first, s.last, s.asOf)
}

// entryHeaderBytes precede each entry in such an object: index u64, term u64, Raft's kind u8, length u32.
const entryHeaderBytes = 21

func appendEntry(dst []byte, info log.EntryInfo, payload []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(info.Index))
	dst = append(binary.LittleEndian.AppendUint64(dst, uint64(info.Term)), info.Kind)
	return append(binary.LittleEndian.AppendUint32(dst, uint32(len(payload))), payload...)
}

// parseEntries appends the entries of an object's body to dst, and checks all their batches. The payloads
// refer to the body.
func parseEntries(dst []log.Entry, body []byte) ([]log.Entry, error) {
	for len(body) > 0 {
		if len(body) < entryHeaderBytes || int64(binary.LittleEndian.Uint32(body[17:])) > int64(len(body)-entryHeaderBytes) {
			return nil, fmt.Errorf("an entry exceeds the remaining %d bytes", len(body))
		}
		end := entryHeaderBytes + int(binary.LittleEndian.Uint32(body[17:]))
		e := log.Entry{
			Index: record.Index(binary.LittleEndian.Uint64(body)), Term: record.Term(binary.LittleEndian.Uint64(body[8:])),
			Kind: body[16], Payload: body[entryHeaderBytes:end:end],
		}
		if e.Kind == kindCommand {
			if err := record.CheckEntry(e.Payload); err != nil {
				return nil, fmt.Errorf("entry %d: %w", e.Index, err)
			}
		}
		dst, body = append(dst, e), body[end:]
	}
	return dst, nil
}

// kindCommand is the kind of the entries that are not Raft's own.
const kindCommand = 0

// An Erasure says that a stream's events below a version were erased, or a record without a key.
type Erasure struct {
	Topic     record.TopicID   `json:"topic,omitzero"` // zero if the topic was deleted by then
	Name      string           `json:"name,omitempty"` // of that topic
	Partition record.Partition `json:"partition"`      // its number within the cluster
	Key       []byte           `json:"key"`
	Before    int64            `json:"before"`
	Record    *ErasedRecord    `json:"record,omitempty"` // With it, Before is 0.
}

// An ErasedRecord identifies a record in a topic.
type ErasedRecord struct {
	Partition int32         `json:"partition"`
	Offset    record.Offset `json:"offset"`
	Timestamp int64         `json:"timestamp"`
}

// erasureList is the body of an object in erasuresDir.
type erasureList struct {
	Cluster  string    `json:"cluster"`
	Erasures []Erasure `json:"erasures"`
}
