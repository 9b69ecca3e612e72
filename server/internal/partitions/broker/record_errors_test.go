package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// TestEveryInvalidRecordIsNamed: clients leave out the records that the answer names and send the others again.
func TestEveryInvalidRecordIsNamed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("compact", 1, "cleanup.policy", "compact")
		c.create("streams", 1, "eventstore.enable", "true")
		n := c.leader("compact", 0)
		now := time.Now().UnixMilli()
		tomorrow := now + (24 * time.Hour).Milliseconds()
		type kind struct {
			key  []byte
			time int64
		}
		good, keyless, early := kind{[]byte("key"), now}, kind{nil, now}, kind{[]byte("key"), tomorrow}
		long := kind{make([]byte, MaxKeyBytes+1), now}
		for _, test := range []struct {
			what, topic string
			records     int
			wrong       func(i int) kind // of every tenth record
			want        error
		}{
			{"ten without a key", "compact", 100, func(int) kind { return keyless }, apierr.ErrInvalidRecord},
			{"ten from tomorrow", "streams", 100, func(int) kind { return early }, apierr.ErrInvalidTimestamp},
			{"both", "compact", 100, func(i int) kind { return []kind{keyless, early}[i/10%2] }, apierr.ErrInvalidTimestamp},
			{"long keys of streams", "streams", 100, func(int) kind { return long }, apierr.ErrPolicyViolation},
			{"a single one", "compact", 10, func(int) kind { return keyless }, apierr.ErrInvalidRecord},
		} {
			for _, codec := range []record.Codec{record.CodecNone, record.CodecZstd} {
				b := record.NewBuilder()
				b.Codec = codec
				var want []int32
				for i := range test.records {
					r := good
					if i%10 == 7 {
						r, want = test.wrong(i), append(want, int32(i))
					}
					b.Add(r.time, r.key, []byte(fmt.Sprint(i)), nil)
				}
				got := n.produceBuilt(t, n.partition(test.topic, 0), b)
				checkError(t, test.what, got.Err, test.want)
				var named []int32
				for _, e := range got.RecordErrors {
					if named = append(named, e.Index); e.Message == "" {
						t.Errorf("%s: record %d without a reason", test.what, e.Index)
					}
				}
				if !slices.Equal(named, want) {
					t.Errorf("%s, %s: records %v are named, wanted %v", test.what, codec, named, want)
				}
			}
		}
		c.create("keys", 2, "eventstore.enable", "true")
		right := streams.PartitionFor([]byte("key"), 2)
		wrong := []byte("k")
		for streams.PartitionFor(wrong, 2) == right {
			wrong = append(wrong, 'k')
		}
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = 9, 0, 0
		for i := range 100 {
			key := []byte("key")
			if i%10 == 7 {
				key = wrong
			}
			b.Add(now, key, nil, nil)
		}
		if got := n.produceBuilt(t, n.partition("keys", right), b); len(got.RecordErrors) != 10 || got.RecordErrors[9].Index != 97 {
			t.Errorf("keys of another partition: %+v", got)
		}
		b = record.NewBuilder()
		for range 3 * apierr.MaxRecordErrors {
			b.Add(now, nil, nil, nil)
		}
		if got := n.produceBuilt(t, n.partition("compact", 0), b); len(got.RecordErrors) != apierr.MaxRecordErrors {
			t.Errorf("%d records are named, the limit is %d", len(got.RecordErrors), apierr.MaxRecordErrors)
		}
	})
}

func (n *testNode) produceBuilt(t *testing.T, p *Partition, b *record.Builder) ProduceResult {
	t.Helper()
	built, err := b.AppendBatch(nil, new(record.Codecs))
	if err != nil {
		t.Fatal(err)
	}
	f := n.config.Pool.Get(len(built))
	copy(f.Bytes(), built)
	outcome := make(chan ProduceResult, 1)
	n.Produce([]ProduceBatch{{Partition: p, Batch: record.Batch(f.Bytes()), Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) { outcome <- r })}})
	return <-outcome
}
