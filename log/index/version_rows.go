package index

import "github.com/stela-db/stela/log/record"

const (
	// streamKeyAt is the position of a stream's key in its rows, after kind, partition and key length.
	streamKeyAt  = 1 + 4 + 4
	versionBytes = 8 + 16
	// maxVersionsPerRow is the maximum number of versions in a row.
	maxVersionsPerRow = 64
)

func streamPrefix(partition record.Partition, key []byte) []byte {
	return appendStreamPrefix(make([]byte, 0, streamKeyAt+len(key)+8), partition, key)
}

func appendStreamPrefix(dst []byte, partition record.Partition, key []byte) []byte {
	dst = order.AppendUint32(append(dst, kindVersion), uint32(partition))
	return append(order.AppendUint32(dst, uint32(len(key))), key...)
}

func (v *memtableVersion) encode(dst []byte) []byte {
	return append(order.AppendUint64(dst, uint64(v.offset)), v.id[:]...)
}

// A versionRow is a row with consecutive versions of a stream. It refers to the row's bytes.
type versionRow struct {
	prefix []byte
	first  int64
	values []byte
}

func parseVersionRow(key, value []byte) (versionRow, error) {
	end := len(key) - 8
	if end < streamKeyAt || int(order.Uint32(key[5:])) != end-streamKeyAt || len(value) == 0 || len(value)%versionBytes != 0 {
		return versionRow{}, corrupt(key, value)
	}
	return versionRow{prefix: key[:end], first: int64(order.Uint64(key[end:])), values: value}, nil
}

func (r *versionRow) partition() record.Partition {
	return record.Partition(order.Uint32(r.prefix[1:]))
}

func (r *versionRow) key() []byte { return r.prefix[streamKeyAt:] }

func (r *versionRow) newest() int64 { return r.first + int64(len(r.values)/versionBytes) - 1 }

// from returns the values from a version on.
func (r *versionRow) from(version int64) []byte { return r.values[(version-r.first)*versionBytes:] }

func (r *versionRow) offset(version int64) record.Offset {
	return record.Offset(order.Uint64(r.from(version)))
}

func (r *versionRow) id(version int64) [16]byte { return [16]byte(r.from(version)[8:]) }

// at returns a copy of a version.
func (r *versionRow) at(version int64) StreamVersion {
	return StreamVersion{
		Partition: r.partition(), Key: append([]byte(nil), r.key()...), Version: version,
		Offset: r.offset(version), EventID: r.id(version),
	}
}

// versions writes a stream's versions, up to perRow in each row. The newest one gets a row of its
// own, so that IsNewestVersion finds it with a point lookup, for which Pebble has Bloom filters.
func (w *memtableWriter) versions(prefix []byte, first int64, versions []memtableVersion, perRow int) {
	for len(versions) > 0 {
		n := max(min(len(versions)-1, perRow), 1)
		w.key, w.value = order.AppendUint64(append(w.key[:0], prefix...), uint64(first)), w.value[:0]
		for i := range n {
			w.value = versions[i].encode(w.value)
		}
		w.set(w.key, w.value)
		first, versions = first+int64(n), versions[n:]
	}
}
