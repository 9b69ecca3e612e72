package kafka

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// idle returns a server without listeners and without a broker.
func idle(t testing.TB, limits Limits) *Server {
	t.Helper()
	s, err := NewServer(Config{Listeners: make([]BoundListener, 1), Pool: frame.NewPool(64 << 20), Limits: limits, Quotas: noQuotas})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// fakeProduce sends one Produce request, preceded by its size, to a connection with a fake broker. The broker
// has the topic "known" with partitions 0 to 2 and gives every batch offset 7. fakeProduce returns the
// responses and the batches that the broker has received.
func fakeProduce(t testing.TB, s *Server, stream []byte) (responses [][]byte, batches []string, err error) {
	t.Helper()
	c := newConnection(s, &s.config.Listeners[0], &chunkedConn{random: rand.New(rand.NewPCG(1, 1)), maxBytes: 5000, remaining: stream})
	defer c.cancel()
	c.producer = &produceState{
		find: func(topic string, index int32) (*broker.Partition, int, error) {
			if topic != "known" || index < 0 || index > 2 {
				return nil, 0, apierr.ErrUnknownTopicOrPartition
			}
			return nil, 1000, nil
		},
		send: func(all []broker.ProduceBatch) {
			for _, b := range all {
				batches = append(batches, string(b.Batch))
				b.Frame.Release()
				b.Receiver.Done(broker.ProduceResult{BaseOffset: 7, LogAppendTime: -1})
			}
		},
	}
	for err == nil {
		var size uint32
		if size, err = c.reader.size(time.Time{}); err == nil {
			err = c.request(size)
		}
	}
	for _, pr := range c.pending {
		if !pr.ready {
			continue // malformed or incomplete
		}
		out, appendErr := pr.append(nil)
		if appendErr != nil && !errors.Is(appendErr, errCloseConnection) {
			t.Fatal(appendErr)
		}
		if len(out) > 0 {
			responses = append(responses, out)
		}
	}
	if s.requestMemory.Available() != s.limits.TotalRequestBytes {
		t.Fatalf("%d bytes of the budget were not given back", s.limits.TotalRequestBytes-s.requestMemory.Available())
	}
	return responses, batches, err
}

// batchOf returns a batch with one record for each value.
func batchOf(t testing.TB, values ...string) []byte {
	t.Helper()
	b := record.NewBuilder()
	for _, value := range values {
		b.Add(1000, nil, []byte(value), nil)
	}
	out, err := b.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// produceFrame returns a Produce request preceded by its size.
func produceFrame(version, acks int16, partitions ...kmsg.ProduceRequestTopicPartition) []byte {
	in := kmsg.NewPtrProduceRequest()
	in.SetVersion(version)
	in.Acks, in.TimeoutMillis = acks, 1000
	for _, p := range partitions {
		topic := kmsg.NewProduceRequestTopic()
		topic.Topic = "known"
		if p.Partition == 9 {
			topic.Topic = "unknown"
		}
		topic.Partitions = []kmsg.ProduceRequestTopicPartition{p}
		in.Topics = append(in.Topics, topic)
	}
	body := in.AppendTo(nil)
	if in.IsFlexible() {
		body = append([]byte{0}, body...)
	}
	return frameOf(keyProduce, version, 42, body)
}

func partitionOf(index int32, records []byte) kmsg.ProduceRequestTopicPartition {
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = index, records
	return p
}

func readProduceResponse(t testing.TB, response []byte, version int16) *kmsg.ProduceResponse {
	t.Helper()
	if size := binary.BigEndian.Uint32(response); int(size) != len(response)-4 {
		t.Fatalf("response of %d bytes says %d", len(response)-4, size)
	}
	out := kmsg.NewPtrProduceResponse()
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
	return out
}

func TestProduceEveryVersion(t *testing.T) {
	s := idle(t, Limits{})
	wrong := batchOf(t, "wrong crc")
	wrong[20] ^= 1
	control := batchOf(t, "control")
	control[22] |= 0x20
	record.Batch(control).SetCRC()
	old := batchOf(t, "old")
	old[16] = 1
	for version := int16(minProduceVersion); version <= 11; version++ {
		stream := produceFrame(version, -1,
			partitionOf(0, batchOf(t, "first")), partitionOf(9, batchOf(t, "nowhere")), partitionOf(1, wrong),
			partitionOf(2, append(batchOf(t, "two"), batchOf(t, "batches")...)), partitionOf(3, batchOf(t, "no partition")),
			partitionOf(0, nil), partitionOf(1, batchOf(t, string(make([]byte, 1000)))), partitionOf(2, batchOf(t, "last")),
			partitionOf(0, control), partitionOf(0, old))
		responses, batches, err := fakeProduce(t, s, stream)
		if !errors.Is(err, io.EOF) || len(responses) != 1 {
			t.Fatalf("version %d: %d responses, %v", version, len(responses), err)
		}
		if fmt.Sprint(batches) != fmt.Sprint([]string{string(batchOf(t, "first")), string(batchOf(t, "last"))}) {
			t.Errorf("version %d: the broker got %q", version, batches)
		}
		out := readProduceResponse(t, responses[0], version)
		for i, want := range []*kerr.Error{
			nil, kerr.UnknownTopicOrPartition, kerr.CorruptMessage, kerr.InvalidRecord, kerr.UnknownTopicOrPartition,
			kerr.InvalidRecord, kerr.MessageTooLarge, nil, kerr.InvalidRecord, kerr.InvalidRecord,
		} {
			p := out.Topics[i].Partitions[0]
			if got := kerr.TypedErrorForCode(p.ErrorCode); got != want {
				t.Errorf("version %d partition %d: %v, wanted %v", version, i, got, want)
			}
			if (p.BaseOffset == 7) != (want == nil) || want != nil && version >= 8 && p.ErrorMessage == nil {
				t.Errorf("version %d partition %d: %+v", version, i, p)
			}
		}
	}
}

func TestProduceAcks(t *testing.T) {
	s := idle(t, Limits{})
	for _, c := range []struct {
		acks int16
		want int16 // error code; -1 for no response
	}{{-1, 0}, {1, 0}, {0, -1}, {2, kerr.InvalidRequiredAcks.Code}, {-2, kerr.InvalidRequiredAcks.Code}} {
		responses, batches, err := fakeProduce(t, s, produceFrame(7, c.acks, partitionOf(0, batchOf(t, "one"))))
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		switch {
		case c.want == -1:
			if len(responses) != 0 || len(batches) != 1 {
				t.Errorf("acks %d: %d responses, %d batches", c.acks, len(responses), len(batches))
			}
		default:
			if got := readProduceResponse(t, responses[0], 7).Topics[0].Partitions[0].ErrorCode; got != c.want {
				t.Errorf("acks %d: code %d, wanted %d", c.acks, got, c.want)
			}
		}
	}
}

// Memory is reserved only for batches that are being read, however many requests are announced at once.
func TestProduceWithAFullBudget(t *testing.T) {
	s := idle(t, Limits{})
	stream := []byte(nil)
	for range 5 {
		stream = append(stream, produceFrame(9, -1, partitionOf(0, batchOf(t, "a")), partitionOf(1, batchOf(t, "b")))...)
	}
	s.limits.TotalRequestBytes = frame.MinMemory // room for one batch at a time, as each reserves at least this much
	s.requestMemory = budget.New(s.limits.TotalRequestBytes)
	responses, batches, err := fakeProduce(t, s, stream)
	if !errors.Is(err, io.EOF) || len(responses) != 5 || len(batches) != 10 {
		t.Fatalf("%d responses, %d batches, %v", len(responses), len(batches), err)
	}
}

// Batches that claim to be longer than their request are rejected, and the next request is found.
func TestProduceFollowedByAnother(t *testing.T) {
	s := idle(t, Limits{})
	long := batchOf(t, "long")
	binary.BigEndian.PutUint32(long[8:], 5000)
	stream := append(produceFrame(7, -1, partitionOf(0, long)), produceFrame(7, -1, partitionOf(0, batchOf(t, "next")))...)
	responses, batches, err := fakeProduce(t, s, stream)
	if !errors.Is(err, io.EOF) || len(responses) != 2 || len(batches) != 1 {
		t.Fatalf("%d responses, %d batches, %v", len(responses), len(batches), err)
	}
	if got := readProduceResponse(t, responses[0], 7).Topics[0].Partitions[0].ErrorCode; got != kerr.CorruptMessage.Code {
		t.Errorf("code %d", got)
	}
}

// A batch whose condition has not arrived is not stored without it.
func TestProduceEndsBeforeTheCondition(t *testing.T) {
	s := idle(t, Limits{})
	const tags = 3 // empty ones of the partition, the topic and the request
	for _, missing := range []int{tags, tags + 1} {
		stream := produceFrame(9, -1, partitionOf(0, batchOf(t, "first")))
		_, batches, err := fakeProduce(t, s, stream[:len(stream)-missing])
		if err == nil || len(batches) > 0 {
			t.Errorf("without the last %d bytes the broker got %q: %v", missing, batches, err)
		}
	}
}

// FuzzProduce sends data that begins with a Produce request. Nothing may panic, all memory must be released,
// the broker must receive complete batches only, and kmsg must decode the responses.
func FuzzProduce(f *testing.F) {
	for version := int16(minProduceVersion); version <= 11; version++ {
		f.Add(produceFrame(version, -1, partitionOf(0, batchOf(f, "first")), partitionOf(9, nil), partitionOf(1, batchOf(f, "second"))))
	}
	s := idle(f, Limits{})
	f.Fuzz(func(t *testing.T, stream []byte) {
		if len(stream) < 12 || binary.BigEndian.Uint16(stream[4:]) != keyProduce {
			return
		}
		version := int16(binary.BigEndian.Uint16(stream[6:]))
		// Other requests after the first would need a broker.
		size := binary.BigEndian.Uint32(stream)
		if uint64(size)+4 < uint64(len(stream)) {
			stream = stream[:size+4]
		}
		responses, batches, err := fakeProduce(t, s, stream)
		if err == nil {
			t.Fatal("the stream has no end")
		}
		for _, b := range batches {
			if err := record.CheckBatch([]byte(b)); err != nil {
				t.Fatalf("the broker got %x: %v", b, err)
			}
		}
		for _, a := range responses {
			readProduceResponse(t, a, version)
		}
		if _, ok := errors.AsType[net.Error](err); ok {
			t.Fatal(err)
		}
	})
}
