package crossing

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/tests/testcluster"
)

// filesWith returns the files of all nodes and of the tier that have a mark.
func (s *story) filesWith(mark string) (found []string) {
	s.check(filepath.WalkDir(s.cluster.Dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && entry.Type().IsRegular() {
			content, err = os.ReadFile(path)
		}
		if fileHas(path, content, []byte(mark)) {
			found = append(found, "the file "+strings.TrimPrefix(path, s.cluster.Dir+"/"))
		}
		if errors.Is(err, fs.ErrNotExist) { // A running node has just removed the file.
			return nil
		}
		return err
	}))
	return found
}

func fileHas(name string, content, mark []byte) bool {
	return bytes.Contains(content, mark) || batchesHave(content, mark) || strings.HasSuffix(name, ".sst") && tableHas(content, mark)
}

// batchesHave decompresses whatever looks like a batch, so it also finds those that no footer or row lists.
func batchesHave(content, mark []byte) bool {
	const magicAt, magic = 16, 2
	var codecs record.Codecs
	for len(content) > record.BatchHeaderBytes {
		skip := bytes.IndexByte(content[magicAt:], magic)
		if skip < 0 {
			break
		}
		if batch, _, err := record.NextBatch(content[skip:]); err == nil && batch.Codec() != record.CodecNone {
			if plain, _ := codecs.Decompress(nil, batch.Codec(), batch.Records(), 1<<20); bytes.Contains(plain, mark) {
				return true
			}
		}
		content = content[skip+1:]
	}
	return false
}

// tableHas reads one of Pebble's tables, whose keys share their prefixes and whose blocks may be compressed.
// It sees deleted and overwritten rows too. A table that is still being written has no index to read it by.
func tableHas(content, mark []byte) bool {
	var options pebble.Options
	options.EnsureDefaults()
	table, err := sstable.NewMemReader(content, options.MakeReaderOptions())
	if err != nil {
		return false
	}
	defer table.Close()
	rows, err := table.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return true // A table that cannot be searched must not pass for a clean one.
	}
	defer rows.Close()
	for row := rows.First(); row != nil; row = rows.Next() {
		if value, _, err := row.Value(nil); err != nil || bytes.Contains(row.K.UserKey, mark) || bytes.Contains(value, mark) {
			return true
		}
	}
	return rows.Error() != nil
}

const storyPath = "/v1/story?limit=1000&id=" + erasedKey

// responses has what the interfaces have returned, by the request.
type responses map[string]string

// read asks every interface about some topics, and about the cluster as a whole.
func (s *story) read(isChosen func(topic string) bool) responses {
	got := responses{}
	admin := kadm.NewClient(s.kafka())
	defer admin.Close()
	topics, err := admin.ListTopicsWithInternal(s.t.Context())
	s.check(err)
	paths := []string{"/v1/queues", "/v1/cluster/health", "/metrics", storyPath}
	for name, topic := range topics {
		if !isChosen(name) {
			continue
		}
		got["stela consume "+name] = s.output("consume", name, "--from-beginning", "--exit", "-f", "%k %v %h\n")
		at, queue := "/v1/topics/"+name, strings.Split(strings.TrimPrefix(name, "dlq."), ".")[0]
		paths = append(paths, at+"/records", at+"/events", at+"/replay?stream=0:"+erasedKey, at+"/streams/"+erasedKey, "/v1/queues/"+queue)
		for partition := range topic.Partitions {
			paths = append(paths, fmt.Sprintf("%s/queues/%s/messages?partition=%d", at, queue, partition))
		}
	}
	for node := 1; node <= s.cluster.Size; node++ {
		got[fmt.Sprint("the log of node ", node)] = s.cluster.Output(node).String()
		for _, path := range paths {
			// Not every topic has streams and a queue. The error includes the body of a rejection.
			testcluster.Eventually(s.t, path, func(ctx context.Context) error {
				body, err := testcluster.Get(ctx, s.cluster.Security, s.cluster.HTTP(node)+path)
				if got[fmt.Sprintf("GET %s on node %d", path, node)] = string(body); len(body) > 0 && !mentions(err, "503 Service Unavailable") {
					return nil
				}
				return err
			})
		}
	}
	return got
}

// placesWith returns the requests whose responses have a mark, also as a part of encoded binary data.
func (r responses) placesWith(mark string) []string {
	forms := []string{mark, hex.EncodeToString([]byte(mark))}
	for shift := range 3 {
		whole := mark[shift:][:(len(mark)-shift)/3*3]
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(whole)))
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r)), func(place string) bool {
		return !slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(r[place], form) })
	})
}

func (s *story) output(args ...string) string {
	s.t.Helper()
	out, err := s.stela(args...)
	s.check(err)
	return out
}

// TestErasureSearch checks that the search sees through compression. The mark repeats itself, so that no
// codec stores it literally.
func TestErasureSearch(t *testing.T) {
	mark := bytes.Repeat([]byte("mark"), 100)
	files := map[string][]byte{}
	for _, codec := range []record.Codec{record.CodecGzip, record.CodecSnappy, record.CodecLZ4, record.CodecZstd} {
		b := record.NewBuilder()
		b.Codec = codec
		b.Add(0, nil, mark, nil)
		batch, err := b.AppendBatch([]byte("before"), &record.Codecs{})
		if err != nil {
			t.Fatal(err)
		}
		files[fmt.Sprint(codec)] = batch
	}
	var options pebble.Options
	var table objstorage.MemObj
	options.EnsureDefaults()
	w := sstable.NewWriter(&table, options.MakeWriterOptions(0, sstable.TableFormatMax))
	if err := errors.Join(w.Set([]byte("key"), mark), w.Close()); err != nil {
		t.Fatal(err)
	}
	files["1.sst"] = table.Data()
	for name, content := range files {
		if bytes.Contains(content, mark) || !fileHas(name, content, mark) || fileHas(name, content, []byte("other")) {
			t.Errorf("%s: the file is not compressed, or the search is wrong", name)
		}
	}
}
