package kafka

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// decodeFetch decodes the body of a Fetch request.
func decodeFetch(version int16, body []byte) (*fetchHandler, error) {
	f := &fetchHandler{request: &request{key: keyFetch, version: version}, replica: -1}
	in := requestReader{buf: body, flexible: version >= 12}
	f.decode(&in)
	if in.err == nil && len(in.buf) > 0 {
		return f, errors.New("bytes are left over")
	}
	return f, in.err
}

// Requests that kmsg encodes are decoded to the same values, in every version.
func TestFetchDecodesWhatKmsgWrites(t *testing.T) {
	random := rand.New(rand.NewPCG(11, 12))
	for version := int16(4); version <= 17; version++ {
		for range 50 {
			in := randomRequest(random, keyFetch, version).(*kmsg.FetchRequest)
			in.ReplicaID, in.ReplicaState.ID = -1, -1
			body := in.AppendTo(nil)
			f, err := decodeFetch(version, body)
			if err != nil {
				t.Fatalf("version %d: %v of %+v", version, err, in)
			}
			if int64(in.MaxWaitMillis) != f.brokerRequest.MaxWait.Milliseconds() || int(in.MinBytes) != f.brokerRequest.MinBytes || int(in.MaxBytes) != f.brokerRequest.MaxBytes ||
				in.IsolationLevel != f.isolation || len(in.Topics) != len(f.topics) || version >= 7 && in.SessionID != f.session {
				t.Fatalf("version %d: %+v from %+v", version, f, in)
			}
			for i := range in.Topics {
				checkFetchTopic(t, version, &in.Topics[i], &f.topics[i])
			}
			for cut := range body {
				if _, err := decodeFetch(version, body[:cut]); !errors.Is(err, errMalformed) {
					t.Fatalf("version %d: %d bytes of %d: %v", version, cut, len(body), err)
				}
			}
		}
	}
}

func checkFetchTopic(t *testing.T, version int16, in *kmsg.FetchRequestTopic, got *fetchedTopic) {
	t.Helper()
	if version < 13 && in.Topic != got.name || version >= 13 && record.TopicID(in.TopicID) != got.id || len(in.Partitions) != len(got.partitions) {
		t.Fatalf("version %d: %+v from %+v", version, got, in)
	}
	for i := range in.Partitions {
		p, q := &in.Partitions[i], &got.partitions[i]
		epoch := int32(-1)
		if version >= 9 {
			epoch = p.CurrentLeaderEpoch
		}
		if p.Partition != q.index || p.FetchOffset != q.offset || max(p.PartitionMaxBytes, 0) != q.maxBytes || epoch != q.leaderEpoch {
			t.Fatalf("version %d: %+v from %+v", version, q, p)
		}
	}
}

// TestFetchWaitHasAnEnd: the wait of a fetch is limited.
func TestFetchWaitHasAnEnd(t *testing.T) {
	for said, want := range map[int32]time.Duration{1<<31 - 1: maxTimeout, 300_001: maxTimeout, 500: 500 * time.Millisecond, -1: 0} {
		in := kmsg.NewPtrFetchRequest()
		in.SetVersion(11)
		in.MaxWaitMillis = said
		if f, err := decodeFetch(11, in.AppendTo(nil)); err != nil || f.brokerRequest.MaxWait != want {
			t.Errorf("max wait of %d ms: %v, %v", said, f.brokerRequest.MaxWait, err)
		}
	}
}

func TestFetchFindsTheReplicaID(t *testing.T) {
	for version := int16(4); version <= 17; version++ {
		in := kmsg.NewPtrFetchRequest()
		in.SetVersion(version)
		in.ReplicaID, in.ReplicaState.ID = 3, 3
		f, err := decodeFetch(version, in.AppendTo(nil))
		if err != nil || f.replica != 3 {
			t.Errorf("version %d: replica %d, %v", version, f.replica, err)
		}
	}
}

// kmsg decodes responses with stored batches, in every version.
func TestFetchResponses(t *testing.T) {
	batches := append(batchOf(t, "one"), batchOf(t, "two")...)
	for version := int16(4); version <= 17; version++ {
		for isolation := range int8(2) {
			ours, remote := net.Pipe()
			s := idle(t, Limits{})
			c := newConnection(s, &s.config.Listeners[0], ours)
			f := &fetchHandler{
				request:   &request{key: keyFetch, version: version, correlation: 5, connection: c},
				isolation: isolation,
				topics: []fetchedTopic{
					{name: "orders", id: record.TopicID{1}, partitions: []requestedPartition{{index: 0}, {index: 1}, {index: 2}}},
					{name: "empty", id: record.TopicID{2}, first: 3},
				},
				slots:  []int{0, -1, 1},
				errors: []error{nil, apierr.ErrOffsetOutOfRange, nil},
			}
			result := &broker.FetchResult{Partitions: []broker.FetchedPartition{
				{HighWatermark: 10, StableOffset: 10, LogStartOffset: 2, Batches: [][]byte{batches[:100], batches[100:]}},
				{HighWatermark: 20, StableOffset: 20, LogStartOffset: 4},
			}}
			go func() {
				if err := f.respond(result, nil); err != nil {
					t.Error(err)
				}
				c.close()
			}()
			response, err := io.ReadAll(remote)
			if err != nil {
				t.Fatal(err)
			}
			checkFetchResponse(t, version, isolation, response, batches)
		}
	}
}

func checkFetchResponse(t *testing.T, version int16, isolation int8, response, batches []byte) {
	t.Helper()
	if size := binary.BigEndian.Uint32(response); int(size) != len(response)-4 {
		t.Fatalf("version %d: answer of %d bytes says %d", version, len(response)-4, size)
	}
	out := kmsg.NewPtrFetchResponse()
	out.SetVersion(version)
	body := response[8:]
	if out.IsFlexible() {
		body = body[1:]
	}
	if err := out.ReadFrom(body); err != nil {
		t.Fatalf("version %d: %v", version, err)
	}
	if again := out.AppendTo(nil); !bytes.Equal(again, body) {
		t.Fatalf("version %d: %x is not what kmsg writes, %x", version, body, again)
	}
	p := out.Topics[0].Partitions
	if len(out.Topics) != 2 || len(p) != 3 || !bytes.Equal(p[0].RecordBatches, batches) || p[0].HighWatermark != 10 || p[0].LastStableOffset != 10 ||
		p[1].ErrorCode != 1 || p[1].HighWatermark != -1 || len(p[2].RecordBatches) != 0 || p[2].HighWatermark != 20 {
		t.Errorf("version %d: %+v", version, out)
	}
	if (p[0].AbortedTransactions == nil) != (isolation == 0) {
		t.Errorf("version %d, isolation level %d: aborted transactions %v", version, isolation, p[0].AbortedTransactions)
	}
}

// FuzzFetch: the memory of a decoded request is bounded by its size, and the values are those that kmsg
// decodes.
func FuzzFetch(f *testing.F) {
	random := rand.New(rand.NewPCG(13, 14))
	for version := int16(4); version <= 17; version++ {
		for range 3 {
			f.Add(version, randomRequest(random, keyFetch, version).AppendTo(nil))
		}
	}
	f.Fuzz(func(t *testing.T, version int16, body []byte) {
		if version < 4 || version > 17 {
			return
		}
		got, err := decodeFetch(version, body)
		partitions := 0
		for i := range got.topics {
			partitions += cap(got.topics[i].partitions)
		}
		if len(got.topics) > len(body) || partitions > len(body) {
			t.Fatalf("%d topics and %d partitions from %d bytes", len(got.topics), partitions, len(body))
		}
		if errors.Is(err, errMalformed) {
			return
		}
		in := kmsg.NewPtrFetchRequest()
		in.SetVersion(version)
		if err := in.ReadFrom(body); err != nil {
			return // kmsg decodes the tagged fields of replicas, which are skipped here
		}
		if len(in.Topics) != len(got.topics) {
			t.Fatalf("%d topics, kmsg says %d", len(got.topics), len(in.Topics))
		}
		for i := range in.Topics {
			checkFetchTopic(t, version, &in.Topics[i], &got.topics[i])
		}
	})
}

// TestFetchMemory: memory is reserved before batches are read, and a fetch that has waited for memory keeps
// it.
func TestFetchMemory(t *testing.T) {
	b := budget.New(1000)
	m := &fetchMemory{budget: b, total: 1000}
	first, second := m.Reserve(300), m.Reserve(300)
	if !first || !second || b.Available() != 400 {
		t.Errorf("%d bytes are left of 1000 less twice 300", b.Available())
	}
	if m.Reserve(500) || m.missing != 500 || b.Available() != 400 {
		t.Errorf("500 of 400 bytes were taken, %d are missing", m.missing)
	}
	if err := m.awaitMissing(t.Context(), time.Second); err != nil || b.Available() != 500 || !m.Reserve(500) || b.Available() != 500 {
		t.Errorf("%d bytes are left beside 500 that were waited for: %v", b.Available(), err)
	}
	if m.GiveBack(); !m.Reserve(5000) || b.Available() != 0 { // a batch that is larger than the whole budget
		t.Errorf("%d bytes are left", b.Available())
	}
	if m.GiveBack(); b.Available() != 1000 {
		t.Errorf("%d bytes of 1000 came back", b.Available())
	}
}
