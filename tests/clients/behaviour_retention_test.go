package clients

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The ages of records, in topics whose retention or compaction lag is an hour.
const (
	expiredAge = 48 * time.Hour
	recentAge  = 10 * time.Minute
	futureAge  = -10 * 365 * 24 * time.Hour
)

// fillerBytes is more than half of segment.bytes, so that two fillers never share one of Kafka's segments.
const fillerBytes = 600 << 10

// TestBehaviourOfRetention compares what Kafka and Stela keep of records with old, recent and future timestamps.
func TestBehaviourOfRetention(t *testing.T) {
	c, began := startComparison(t), time.Now()
	covers(t, "any client", "retention and compaction with transactions, tombstones, and old and future timestamps, as in Kafka "+newestKafka)

	t.Run("by time", func(t *testing.T) {
		t.Parallel()
		type outcome struct {
			written, kept []loggedRecord
			found         map[int64]int64 // offsets by the timestamp that was asked for
		}
		onKafka, onStela := runOnBoth(t, c, func(t *testing.T, s *contender) outcome {
			// Stela keeps every record for retention.ms after its write. That is therefore short, and the records that
			// must outlast the test are dated ahead.
			const aheadAge = -time.Hour
			l := newDatedLog(t, s, "by-time", began, map[string]string{"retention.ms": "20000"})
			l.trimFutureRecord()
			l.writeMix(10, false, expiredAge)
			expired := l.roll(expiredAge)
			l.writeMix(30, true, expiredAge, aheadAge, futureAge)
			l.write("last", aheadAge, 1)
			await(t.Context(), t, "the expired records behind a trimmed future record go", func() error { return l.startsFrom(expired) })
			written := slices.DeleteFunc(slices.Clone(l.written), func(r loggedRecord) bool { return r.offset < expired })
			return outcome{written, l.read(), l.lookUp(written)}
		})
		// Both keep at least all from the first record that has not expired. Kafka also keeps the rest of its segment.
		young := slices.IndexFunc(onStela.written, func(r loggedRecord) bool { return r.timestamp > began.Add(-time.Hour).UnixMilli() })
		required := slices.DeleteFunc(slices.Clone(onStela.written[young:]), func(r loggedRecord) bool { return r.aborted })
		for name, kept := range map[string][]loggedRecord{"Kafka": onKafka.kept, "Stela": onStela.kept} {
			if !slices.Equal(kept[max(0, len(kept)-len(required)):], required) {
				t.Errorf("%s keeps %v, want at least %v", name, kept, required)
			}
		}
		// Kafka may find a transaction's marker first, which has the time of the commit.
		for at, offset := range onStela.found {
			first := slices.IndexFunc(onStela.written, func(r loggedRecord) bool { return r.timestamp >= at })
			if want := onStela.written[first].offset; offset != want || onKafka.found[at] > want {
				t.Errorf("the time %d leads to offset %d on Kafka and %d on Stela, want %d", at, onKafka.found[at], offset, want)
			} else if onKafka.found[at] < want {
				t.Logf("the time %d leads to offset %d on Kafka and %d on Stela", at, onKafka.found[at], offset)
			}
		}
	})

	t.Run("by size", func(t *testing.T) {
		t.Parallel()
		onKafka, onStela := runOnBoth(t, c, func(t *testing.T, s *contender) []loggedRecord {
			l := newDatedLog(t, s, "by-size", began, map[string]string{"retention.ms": "-1", "retention.bytes": fmt.Sprint(fillerBytes)})
			l.writeMix(20, true, expiredAge, recentAge, futureAge)
			start := l.roll(recentAge)
			l.writeMix(20, true, expiredAge, recentAge, futureAge)
			l.write("last", recentAge, 1)
			await(t.Context(), t, "the records beyond the limit go", func() error { return l.startsFrom(start) })
			return l.read()
		})
		if !slices.Equal(onKafka, onStela) {
			t.Errorf("Kafka keeps %v, Stela %v", onKafka, onStela)
		}
	})

	for name, test := range map[string]struct {
		configs map[string]string
		history func(*datedLog)
	}{
		"compaction-keeps-tombstones": {map[string]string{"delete.retention.ms": "3600000"}, func(l *datedLog) {
			for range 2 {
				l.writeMix(30, true, expiredAge, recentAge, futureAge)
				l.awaitCompaction(l.probe(recentAge))
			}
		}},
		"compaction-removes-tombstones": {map[string]string{"delete.retention.ms": "0"}, func(l *datedLog) {
			l.writeMix(40, true, expiredAge, recentAge, futureAge)
			for range 2 { // The first pass dates the tombstones.
				l.awaitCompaction(l.probe(recentAge))
			}
		}},
		"compaction-lags": {map[string]string{"min.compaction.lag.ms": "3600000", "cleanup.policy": "compact,delete", "retention.ms": "-1"}, func(l *datedLog) {
			l.trimFutureRecord()
			l.writeMix(20, false, expiredAge)
			probe := l.probe(expiredAge)
			l.writeMix(20, true, recentAge)
			l.awaitCompaction(probe)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test.configs["cleanup.policy"], test.configs["min.cleanable.dirty.ratio"] = cmp.Or(test.configs["cleanup.policy"], "compact"), "0"
			onKafka, onStela := runOnBoth(t, c, func(t *testing.T, s *contender) []loggedRecord {
				l := newDatedLog(t, s, name, began, test.configs)
				test.history(l)
				l.write("last", recentAge, 1)
				// Which fillers are compacted depends on timing.
				return slices.DeleteFunc(l.read(), func(r loggedRecord) bool { return r.key == "filler" })
			})
			if !slices.Equal(onKafka, onStela) {
				t.Errorf("Kafka keeps %v, Stela %v", onKafka, onStela)
			}
		})
	}
}

// A loggedRecord is a record as its producer or a consumer sees it. A tombstone has no bytes.
type loggedRecord struct {
	offset, timestamp int64
	key               string
	bytes             int
	aborted           bool
}

func logged(r *kgo.Record) loggedRecord {
	return loggedRecord{offset: r.Offset, timestamp: r.Timestamp.UnixMilli(), key: string(r.Key), bytes: len(r.Value)}
}

// A datedLog is a topic with one partition that accepts any timestamp. Its records get the same offsets on both servers.
type datedLog struct {
	*contender

	t                    *testing.T
	topic                string
	began                time.Time // Ages count from here.
	plain, transactional *kgo.Client
	written              []loggedRecord
}

func newDatedLog(t *testing.T, s *contender, topic string, began time.Time, configs map[string]string) *datedLog {
	t.Helper()
	all := map[string]*string{"segment.bytes": new("1048576"), "message.timestamp.after.max.ms": new("9223372036854775807")}
	for name, value := range configs {
		all[name] = &value
	}
	_, err := s.admin.CreateTopic(t.Context(), 1, 1, all, topic)
	noError(t, err)
	options := s.with(kgo.DefaultProduceTopic(topic), kgo.UnknownTopicRetries(-1), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	return &datedLog{
		contender: s, t: t, topic: topic, began: began,
		plain: franz(t, options...), transactional: franz(t, append(options, kgo.TransactionalID(topic))...),
	}
}

// newRecord returns a record of about an age. Without bytes, it is a tombstone.
func (l *datedLog) newRecord(key string, age time.Duration, bytes int) *kgo.Record {
	r := &kgo.Record{Key: []byte(key), Timestamp: l.began.Add(-age - time.Duration(l.random.IntN(60))*time.Second)}
	if bytes > 0 {
		r.Value = make([]byte, bytes)
	}
	return r
}

func (l *datedLog) produce(client *kgo.Client, aborted bool, records ...*kgo.Record) {
	l.t.Helper()
	noError(l.t, client.ProduceSync(l.t.Context(), records...).FirstErr())
	for _, r := range records {
		written := logged(r)
		written.aborted = aborted
		l.written = append(l.written, written)
	}
}

func (l *datedLog) write(key string, age time.Duration, bytes int) (offset int64) {
	l.t.Helper()
	l.produce(l.plain, false, l.newRecord(key, age, bytes))
	return l.lastOffset()
}

func (l *datedLog) lastOffset() int64 { return l.written[len(l.written)-1].offset }

// writeMix writes small groups of values and tombstones with a few keys, some in transactions that commit or abort.
func (l *datedLog) writeMix(groups int, transactions bool, ages ...time.Duration) {
	l.t.Helper()
	for range groups {
		records := make([]*kgo.Record, 1+l.random.IntN(4))
		for i := range records {
			records[i] = l.newRecord(fmt.Sprint("key-", l.random.IntN(12)), ages[l.random.IntN(len(ages))], l.random.IntN(4))
		}
		if !transactions || l.random.IntN(2) == 0 {
			l.produce(l.plain, false, records...)
			continue
		}
		aborted := l.random.IntN(3) == 0
		noError(l.t, l.transactional.BeginTransaction())
		l.produce(l.transactional, aborted, records...)
		noError(l.t, l.transactional.EndTransaction(l.t.Context(), kgo.TransactionEndTry(!aborted)))
		await(l.t.Context(), l.t, "the marker is written", func() error { return l.reaches(l.admin.ListCommittedOffsets, l.lastOffset()+2) })
	}
}

// roll makes Kafka begin a segment, and returns its first offset.
func (l *datedLog) roll(age time.Duration) int64 {
	l.t.Helper()
	l.write("filler", age, fillerBytes)
	return l.write("filler", age, fillerBytes)
}

// trimFutureRecord writes records, among them one from the future, and deletes them together with their segments.
func (l *datedLog) trimFutureRecord() {
	l.t.Helper()
	l.write("future", futureAge, 1)
	l.writeMix(10, true, expiredAge, recentAge, futureAge)
	var before kadm.Offsets
	before.Add(kadm.Offset{Topic: l.topic, At: l.roll(expiredAge)})
	deleted, err := l.admin.DeleteRecords(l.t.Context(), before)
	noError(l.t, cmp.Or(err, deleted.Error()))
}

// probe writes a record that compaction will remove after it has dealt with all earlier ones, and returns its offset.
func (l *datedLog) probe(age time.Duration) int64 {
	l.t.Helper()
	offset := l.write("probe", age, 1)
	l.write("probe", age, 1)
	l.roll(age)
	return offset
}

func (l *datedLog) awaitCompaction(probe int64) {
	l.t.Helper()
	await(l.t.Context(), l.t, "compaction", func() error {
		if l.consume(kgo.NewOffset().At(probe), probe)[0].offset == probe {
			return fmt.Errorf("offset %d is still there", probe)
		}
		return nil
	})
}

func (l *datedLog) startsFrom(offset int64) error { return l.reaches(l.admin.ListStartOffsets, offset) }

func (l *datedLog) reaches(list func(context.Context, ...string) (kadm.ListedOffsets, error), want int64) error {
	listed, err := list(l.t.Context(), l.topic)
	if got, _ := listed.Lookup(l.topic, 0); err == nil && got.Offset < want {
		return fmt.Errorf("at offset %d, want at least %d", got.Offset, want)
	}
	return err
}

// lookUp asks for the offset at the time of each record that has not expired.
func (l *datedLog) lookUp(records []loggedRecord) map[int64]int64 {
	l.t.Helper()
	found := map[int64]int64{}
	for _, r := range records {
		if r.timestamp > l.began.Add(-time.Hour).UnixMilli() {
			listed, err := l.admin.ListOffsetsAfterMilli(l.t.Context(), r.timestamp, l.topic)
			noError(l.t, cmp.Or(err, listed.Error()))
			found[r.timestamp] = listed[l.topic][0].Offset
		}
	}
	return found
}

// read returns all committed records. The last one that was written must be among them.
func (l *datedLog) read() []loggedRecord {
	l.t.Helper()
	return l.consume(kgo.NewOffset().AtStart(), l.lastOffset())
}

// consume returns committed records until one reaches an offset.
func (l *datedLog) consume(from kgo.Offset, through int64) (records []loggedRecord) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), smokeTimeout)
	defer cancel()
	consumer, err := kgo.NewClient(l.with(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{l.topic: {0: from}}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxPartitionBytes(4096))...)
	noError(l.t, err)
	defer consumer.Close()
	for len(records) == 0 || records[len(records)-1].offset < through {
		fetches := consumer.PollFetches(ctx)
		noError(l.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			records = append(records, logged(r))
		}
	}
	return records
}
