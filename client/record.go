package client

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A Header is a header of a record. Names may repeat.
type Header struct {
	Name  string
	Value []byte
}

// A Record is one record of a topic. The server sets Partition, Offset and LeaderEpoch.
type Record struct {
	Topic       string
	Partition   int32
	Offset      int64
	LeaderEpoch int32
	Key         []byte // nil for none; names the stream on topics with eventstore.enable
	Value       []byte // nil for none
	Headers     []Header
	Time        time.Time // the producer's timestamp in milliseconds, or the server's if the topic is configured so; zero: now
	// Marker says that this is no record but the end of a transaction; see ReaderConfig.Markers.
	Marker bool
	// LogAppendTime says of a fetched record that its Time is the server's.
	LogAppendTime bool
}

// Header returns the value of the first header with that name.
func (r *Record) Header(name string) ([]byte, bool) {
	for i := range r.Headers {
		if r.Headers[i].Name == name {
			return r.Headers[i].Value, true
		}
	}
	return nil, false
}

// LastHeader returns the value of the last header with that name. Use it for the attributes of an event, such
// as ce_type: a stream processor adds its own after those that it has copied, and the server uses the last.
func (r *Record) LastHeader(name string) ([]byte, bool) {
	for i := range r.Headers {
		if h := &r.Headers[len(r.Headers)-1-i]; h.Name == name {
			return h.Value, true
		}
	}
	return nil, false
}

func (r *Record) toKafka() *kgo.Record {
	k := &kgo.Record{Topic: r.Topic, Key: r.Key, Value: r.Value, Timestamp: r.Time}
	for _, h := range r.Headers {
		k.Headers = append(k.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value})
	}
	return k
}

func fromKafka(k *kgo.Record) Record {
	r := Record{
		Topic: k.Topic, Partition: k.Partition, Offset: k.Offset, LeaderEpoch: k.LeaderEpoch, LogAppendTime: k.Attrs.TimestampType() == 1,
		Key: k.Key, Value: k.Value, Time: k.Timestamp, Marker: k.Attrs.IsControl(),
	}
	if len(k.Headers) > 0 {
		r.Headers = make([]Header, len(k.Headers))
		for i, h := range k.Headers {
			r.Headers[i] = Header{Name: h.Key, Value: h.Value}
		}
	}
	return r
}
