package index

import (
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/stela-db/stela/log/record"
)

// A versionModel changes an index and a plain copy of its streams in the same way.
type versionModel struct {
	config  Config
	index   *Index
	streams map[string][]StreamVersion
	next    record.Offset
	packed  bool
}

const modelShard, modelPartition = 2, 7

func newVersionModel(t rapid.TB) *versionModel {
	m := &versionModel{config: Config{FS: vfs.NewMem(), Dir: "index", CacheBytes: 1 << 20}, streams: map[string][]StreamVersion{}}
	m.reopen(t)
	return m
}

func (m *versionModel) must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m *versionModel) reopen(t rapid.TB) {
	if m.index != nil {
		m.must(t, m.index.Close())
	}
	var err error
	m.index, err = Open(m.config)
	m.must(t, err)
}

func (m *versionModel) commit(t rapid.TB, fill func(*Batch)) {
	b := m.index.NewBatch()
	defer b.Close()
	fill(b)
	m.must(t, b.Commit())
}

func (m *versionModel) append(t rapid.TB, key string, count int) {
	m.commit(t, func(b *Batch) {
		if m.packed {
			b.PackVersions()
		}
		for range count {
			v := StreamVersion{Partition: modelPartition, Key: []byte(key), Version: m.head(key) + 1, Offset: m.next, EventID: [16]byte{15: byte(m.next)}}
			m.streams[key], m.next = append(m.streams[key], v), m.next+1
			b.PutVersion(modelShard, v)
		}
	})
}

func (m *versionModel) head(key string) int64 {
	if versions := m.streams[key]; len(versions) > 0 {
		return versions[len(versions)-1].Version
	}
	return -1
}

// restore rebuilds the shard from its versions in any order, followed by some of them again, as
// relocated events are.
func (m *versionModel) restore(t *rapid.T, keys []string) {
	var all []StreamVersion
	for _, key := range keys {
		all = append(all, m.streams[key]...)
	}
	all = rapid.Permutation(all).Draw(t, "order")
	m.commit(t, func(b *Batch) { b.DropShard(modelShard) })
	for _, versions := range [][]StreamVersion{all, all[:len(all)/4]} {
		m.commit(t, func(b *Batch) {
			for _, v := range versions {
				b.RestoreVersion(modelShard, v)
			}
		})
	}
}

func (m *versionModel) dropBefore(t rapid.TB, offset record.Offset) {
	m.commit(t, func(b *Batch) { b.DropRunsBefore(modelShard, modelPartition, offset) })
	for key, versions := range m.streams {
		m.streams[key] = slices.DeleteFunc(versions, func(v StreamVersion) bool { return v.Offset < offset })
	}
}

func (m *versionModel) check(t *rapid.T, key string) {
	head, versions := m.head(key), m.streams[key]
	from, limit := rapid.Int64Range(-1, head+2).Draw(t, "from"), rapid.IntRange(1, 150).Draw(t, "limit")
	for _, backward := range []bool{false, true} {
		want := slices.DeleteFunc(slices.Clone(versions), func(v StreamVersion) bool {
			return !backward && v.Version < from || backward && from >= 0 && v.Version > from
		})
		if backward {
			slices.Reverse(want)
		}
		want = want[:min(len(want), limit)]
		got, err := m.index.Versions(modelPartition, []byte(key), from, limit, backward)
		if m.must(t, err); len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Fatalf("stream %q from %d, backward %t:\n got %v\nwant %v", key, from, backward, got, want)
		}
	}
	first, ids := rapid.Int64Range(0, head+1).Draw(t, "first"), map[[16]byte]bool{}
	for _, id := range rapid.SliceOf(rapid.Byte()).Draw(t, "ids") {
		ids[[16]byte{15: id}] = true
	}
	want := slices.DeleteFunc(slices.Clone(versions), func(v StreamVersion) bool { return v.Version < first || v.Version > from || !ids[v.EventID] })
	slices.Reverse(want)
	got, err := m.index.VersionsWithIDs(modelPartition, []byte(key), first, from, ids)
	if m.must(t, err); len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
		t.Fatalf("stream %q from %d down to %d:\n got %v\nwant %v", key, from, first, got, want)
	}
	for _, version := range []int64{head, from} {
		if len(versions) > 0 && version < versions[0].Version && versions[0].Version > 0 {
			continue // A stream whose start was dropped is not dense.
		}
		newest, err := m.index.IsNewestVersion(modelPartition, []byte(key), version)
		if m.must(t, err); newest != (version == head) {
			t.Fatalf("stream %q at version %d: IsNewestVersion(%d) is %t", key, head, version, newest)
		}
	}
	listed, err := m.index.Streams(modelPartition, key, nil, 1)
	if m.must(t, err); head >= 0 && !slices.Equal(listed, []Stream{{key, head}}) {
		t.Fatalf("stream %q at version %d is listed as %v", key, head, listed)
	}
}

// checkFound asks for the versions at random offsets, of which many belong to other streams.
func (m *versionModel) checkFound(t *rapid.T, keys []string) {
	queries := make([]VersionQuery, rapid.IntRange(1, 12).Draw(t, "queries"))
	for i := range queries {
		key, offset := rapid.SampledFrom(keys).Draw(t, "key"), rapid.Int64Range(0, int64(m.next)).Draw(t, "offset")
		queries[i] = VersionQuery{Key: []byte(key), Offset: record.Offset(offset), Version: new(int64(-1))}
	}
	m.must(t, m.index.FindVersions(modelPartition, slices.Clone(queries)))
	for _, q := range queries {
		want, versions := int64(-1), m.streams[string(q.Key)]
		if i := slices.IndexFunc(versions, func(v StreamVersion) bool { return v.Offset == q.Offset }); i >= 0 {
			want = versions[i].Version
		}
		if *q.Version != want {
			t.Fatalf("stream %q at offset %d: version %d, want %d", q.Key, q.Offset, *q.Version, want)
		}
	}
}

// Lookups give the same results for versions in memtables, in rows of their own and in shared rows,
// whether the filter of streams is loaded or not.
func TestVersionsMatchModel(t *testing.T) {
	keys := []string{"a", "b", "ab", "c"}
	key := rapid.SampledFrom(keys)
	rapid.Check(t, func(t *rapid.T) {
		m := newVersionModel(t)
		defer func() { m.must(t, m.index.Close()) }()
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				m.append(t, key.Draw(t, "key"), rapid.SampledFrom([]int{1, 2, 3, 65, 70}).Draw(t, "count"))
			},
			"raise the level": func(*rapid.T) { m.packed = true },
			"flush":           func(t *rapid.T) { m.must(t, m.index.flushMemtables()) },
			"restart":         func(t *rapid.T) { m.reopen(t) },
			"restore":         func(t *rapid.T) { m.restore(t, keys) },
			"drop":            func(t *rapid.T) { m.dropBefore(t, record.Offset(rapid.Int64Range(0, int64(m.next)).Draw(t, "offset"))) },
			"find by offset":  func(t *rapid.T) { m.checkFound(t, keys) },
			"load the filter": func(*rapid.T) { awaitStreamFilter(m.index) },
			"":                func(t *rapid.T) { m.check(t, key.Draw(t, "key")) },
		})
	})
}

func awaitStreamFilter(ix *Index) {
	ix.mayBeStored(nil)
	ix.streamFilter.filter.Load().Wait()
}

// Earlier releases read one version per row, so rows are shared only on request.
func TestVersionsShareRowsOnRequest(t *testing.T) {
	for packed, want := range map[bool]int{false: 100, true: 3} {
		m := newVersionModel(t)
		m.packed = packed
		m.append(t, "a", 100)
		rows := 0
		m.must(t, m.index.scanPrefix([]byte{kindVersion}, func(_, _ []byte) error { rows++; return nil }))
		m.must(t, m.index.Close())
		dumped := 0
		m.must(t, Dump(m.config.FS, m.config.Dir, func(row Row) error {
			if row.Kind == "version" {
				dumped++
			}
			return nil
		}))
		if rows != want || dumped != 100 {
			t.Errorf("packed %t: %d rows, want %d; %d versions in the dump", packed, rows, want, dumped)
		}
	}
}

func TestNewStreamsAreNotSearchedInPebble(t *testing.T) {
	const streams = 1000
	m := newVersionModel(t)
	for i := range streams {
		if m.append(t, strconv.Itoa(i), 1); i == streams/2 {
			m.reopen(t)
			awaitStreamFilter(m.index)
		}
	}
	defer m.index.Close()
	m.must(t, m.index.Flush())
	before := m.index.db.Metrics().BlockCache
	for i := range streams {
		key := strconv.Itoa(i/10) + string(rune('a'+i%10)) // These sort between the stored keys.
		if empty, err := m.index.IsNewestVersion(modelPartition, []byte(key), -1); !empty || err != nil {
			t.Fatalf("stream %q: empty %t, %v", key, empty, err)
		}
	}
	after := m.index.db.Metrics().BlockCache
	if reads := after.Hits + after.Misses - before.Hits - before.Misses; reads > streams/100 {
		t.Errorf("%d blocks were read for %d new streams", reads, streams)
	}
	for key := range m.streams {
		if newest, err := m.index.IsNewestVersion(modelPartition, []byte(key), 0); !newest || err != nil {
			t.Fatalf("stream %q is not found: %v", key, err)
		}
	}
}

// A shard commits and reads while another holds the lock of its memtables.
func TestShardsDoNotShareALock(t *testing.T) {
	m := newVersionModel(t)
	defer m.index.Close()
	other := &m.index.memtables.shards[modelShard+1].mu
	other.Lock()
	defer other.Unlock()
	m.append(t, "a", 2)
	if head, _, err := m.index.StreamHead(modelPartition, []byte("a")); head != 1 || err != nil {
		t.Errorf("head %d, %v", head, err)
	}
}
