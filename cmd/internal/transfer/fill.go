package transfer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
)

// maxOriginBytes keeps an origin within what Kafka's protocol allows for a string.
const maxOriginBytes = 30_000

// An origin is the placed.OriginConfig of a topic whose records have kept their offsets.
type origin struct {
	Digest string `json:"import"`
	// Of is the topic in a backup, whose later restores repeat the erasures in this copy.
	Of string `json:"of,omitempty"`
	// Ends are those of the partitions when the topic was opened. Later imports leave no gaps.
	Ends []int64 `json:"ends,omitempty"`
}

// origin returns the zero value unless an import has kept the offsets of its source.
func (t *liveTopic) origin() (o origin) {
	if json.Unmarshal([]byte(t.effective[placed.OriginConfig]), &o) != nil {
		return origin{}
	}
	return o
}

func (o origin) String() string {
	text, _ := json.Marshal(o) // It has only a string and numbers.
	if len(text) > maxOriginBytes {
		return origin{Digest: o.Digest, Of: o.Of}.String()
	}
	return string(text)
}

// sourceName begins the placed.SourceConfig of the topics that this import may fill. It has the number
// of partitions, which decides where the records go.
func (j *job) sourceName() string {
	if j.survey.topic == nil && j.keepsPartitions() {
		return fmt.Sprintf("import %s into the same %d partitions", j.survey.digest, j.target.Partitions)
	}
	return j.plainSourceName()
}

// plainSourceName says that an input other than an export has all its keys hashed. Release 0.5 always does that.
func (j *job) plainSourceName() string {
	return fmt.Sprintf("import %s into %d partitions", j.survey.digest, j.target.Partitions)
}

// A filler writes to a closed topic. The same source always gives a record the same offset, so the
// records before a partition's end need no comparison.
type filler struct {
	*job
	writer     *placed.Writer
	partitions []*placed.Partition
	next       []int64 // by partition: the offset after the last record of the source
	buffered   int64
}

// fill writes the rest of a closed topic, and opens it.
func (j *job) fill(ctx context.Context) error {
	f, err := j.newFiller(ctx)
	if err != nil {
		return err
	}
	if err := j.placeGroups(ctx); err != nil {
		return err
	}
	var markers markerLines
	err = j.eachRecord(ctx, "importing", func(r *recordline.Record, partition int32) error {
		if j.isMarked(r) {
			markers.add(r, partition)
		}
		return f.add(ctx, partition, r)
	})
	if err == nil {
		err = f.finish(ctx)
	}
	if err == nil {
		err = j.placeQueues(ctx)
	}
	if err == nil {
		err = j.truncateStreams(ctx, markers)
	}
	if err != nil {
		return err
	}
	return f.open(ctx)
}

func (j *job) newFiller(ctx context.Context) (*filler, error) {
	ctx, cancel := context.WithTimeout(ctx, retryTime)
	defer cancel()
	f := &filler{job: j, writer: placed.NewWriter(j.Kafka), next: make([]int64, j.target.Partitions)}
	found, err := f.writer.Partitions(ctx, j.Topic)
	if f.partitions = found[j.Topic]; len(f.partitions) != len(f.next) {
		return nil, cmp.Or(err, fmt.Errorf("topic %s has just been deleted or changed", j.Topic))
	}
	codecs := map[string]record.Codec{"gzip": record.CodecGzip, "snappy": record.CodecSnappy, "lz4": record.CodecLZ4, "zstd": record.CodecZstd}
	for _, p := range f.partitions {
		p.Codec = codecs[strings.TrimSpace(j.target.effective["compression.type"])]
	}
	return f, nil
}

func (f *filler) add(ctx context.Context, partition int32, r *recordline.Record) error {
	p := f.partitions[partition]
	copied := placed.Record{Offset: f.next[partition], Timestamp: r.Timestamp, LogAppendTime: r.LogAppendTime, Key: r.Key, Value: r.Value, Headers: r.Headers}
	if f.result.KeptOffsets {
		if copied.Offset = r.Offset; f.next[partition] == 0 && f.startsAtFirstRecord() {
			p.TrimTo(r.Offset)
		}
	}
	if f.next[partition] = copied.Offset + 1; copied.Offset < p.End() {
		f.result.Present++
		return nil
	}
	if r.Untimed {
		copied.Timestamp = time.Now().UnixMilli()
	}
	p.Add(&copied)
	f.result.Imported++
	if f.buffered += sizeOf(r); f.buffered > maxBufferedBytes {
		return f.flush(ctx)
	}
	return nil
}

// startsAtFirstRecord is for files, which do not name the log start. Compaction would not have moved it.
func (f *filler) startsAtFirstRecord() bool {
	return f.survey.topic.Bounds == nil && !f.isEventStore && !f.target.effective.isCompacted()
}

func (f *filler) finish(ctx context.Context) error {
	if f.result.KeptOffsets {
		for i, bounds := range f.survey.topic.Bounds {
			if f.partitions[i].SkipTo(bounds.End); !f.isEventStore {
				f.partitions[i].TrimTo(bounds.Start)
			}
		}
	}
	return f.flush(ctx)
}

func (f *filler) flush(ctx context.Context) error {
	// The time allows for a slow connection or a quota, besides the restart of a node.
	const slowBytesPerSecond = 100 << 10
	ctx, cancel := context.WithTimeout(ctx, retryTime+time.Duration(f.buffered/slowBytesPerSecond)*time.Second)
	defer cancel()
	f.buffered = 0
	retried := f.watchRetries()
	for _, p := range f.partitions {
		p.OnRetry = retried
	}
	return f.writer.Flush(ctx, f.partitions...)
}

func (f *filler) open(ctx context.Context) error {
	note := ""
	if f.result.KeptOffsets {
		o := origin{Digest: f.survey.digest, Of: f.Original.String()}
		for _, p := range f.partitions {
			o.Ends = append(o.Ends, p.End())
		}
		note = o.String()
	}
	return Retry(ctx, func(ctx context.Context) (final bool, err error) {
		err = placed.OpenCopies(ctx, f.Kafka, placed.Copy{Name: f.Topic, ID: f.partitions[0].TopicID(), Origin: note})
		rejection, rejected := errors.AsType[*kerr.Error](err)
		return rejected && !rejection.Retriable, err
	})
}
