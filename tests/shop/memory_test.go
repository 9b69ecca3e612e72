package shop_test

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// memoryLog is a model of the log: partitions, streams with versions, and the rules of an append.
type memoryLog struct {
	topics  map[string][][]client.Record
	streams map[string][]client.Event // by topic and key
	results map[string]client.AppendResult
	random  *rand.Rand
}

func newMemoryLog(random *rand.Rand) *memoryLog {
	l := &memoryLog{
		topics: map[string][][]client.Record{}, streams: map[string][]client.Event{},
		results: map[string]client.AppendResult{}, random: random,
	}
	for _, topic := range event.Topics() {
		l.topics[topic.Name] = make([][]client.Record, topic.Partitions)
	}
	return l
}

func (l *memoryLog) partition(topic, key string) int32 {
	hash := fnv.New32a()
	hash.Write([]byte(key))
	return int32(hash.Sum32() % uint32(len(l.topics[topic])))
}

// append stores events if the stream is at the expected version, and recognizes duplicates.
func (l *memoryLog) append(topic, key string, expected client.Expected, events ...client.Event) (client.AppendResult, error) {
	name := topic + "/" + key
	stream := l.streams[name]
	last := int64(len(stream)) - 1
	if int64(expected) != last {
		for i, e := range events {
			at := int64(expected) + 1 + int64(i)
			if at > last || stream[at].ID != e.ID {
				return client.AppendResult{}, &client.ConflictError{Topic: topic, Key: key, Expected: expected, Actual: last}
			}
		}
		appended := l.results[name+"/"+events[0].ID]
		appended.Duplicate = true
		return appended, nil
	}
	p := l.partition(topic, key)
	appended := client.AppendResult{
		FirstVersion: last + 1, LastVersion: last + int64(len(events)), Partition: p, FirstOffset: int64(len(l.topics[topic][p])),
	}
	for i, e := range events {
		e.Version = last + 1 + int64(i)
		l.streams[name] = append(l.streams[name], e)
		l.produce(client.Record{Topic: topic, Partition: p, Key: []byte(key), Value: e.Data, Headers: headersOf(e)})
	}
	l.results[name+"/"+events[0].ID] = appended
	return appended, nil
}

// produce appends a record without conditions.
func (l *memoryLog) produce(r client.Record) {
	r.Offset = int64(len(l.topics[r.Topic][r.Partition]))
	r.Time = time.UnixMilli(1_800_000_000_000 + r.Offset).UTC()
	l.topics[r.Topic][r.Partition] = append(l.topics[r.Topic][r.Partition], r)
}

func headersOf(e client.Event) []client.Header {
	headers := []client.Header{
		{Name: "ce_id", Value: []byte(e.ID)},
		{Name: "ce_specversion", Value: []byte("1.0")},
		{Name: "ce_type", Value: []byte(e.Type)},
		{Name: "ce_source", Value: []byte(e.Source)},
		{Name: "ce_subject", Value: []byte(e.Subject)},
		{Name: "ce_time", Value: []byte(e.Time.Format(time.RFC3339Nano))},
	}
	for _, a := range e.Extensions {
		headers = append(headers, client.Header{Name: "ce_" + a.Name, Value: []byte(a.Value)})
	}
	return append(headers, client.Header{Name: "content-type", Value: []byte("application/json")})
}

// EndOffsets implements framework.Source.
func (l *memoryLog) EndOffsets(_ context.Context, topics ...string) (client.Offsets, error) {
	offsets := client.Offsets{}
	for _, topic := range topics {
		for partition, records := range l.topics[topic] {
			offsets.Set(topic, int32(partition), int64(len(records)))
		}
	}
	return offsets, nil
}

// Replay implements framework.Source: in order per partition, with partitions interleaved at random.
func (l *memoryLog) Replay(_ context.Context, request client.ReplayRequest) error {
	type position struct {
		topic     string
		partition int32
	}
	var open []position
	for _, topic := range event.Topics() { // a fixed order, so that a seed always gives the same run
		for partition := range request.To[topic.Name] {
			open = append(open, position{topic.Name, int32(partition)})
		}
	}
	at := client.Offsets{}
	for len(open) > 0 {
		i := l.random.IntN(len(open))
		p := open[i]
		offset := at.Offset(p.topic, p.partition)
		if offset >= request.To.Offset(p.topic, p.partition) {
			open = append(open[:i], open[i+1:]...)
			continue
		}
		if err := request.Visit(l.topics[p.topic][p.partition][offset]); err != nil {
			return fmt.Errorf("visit: %w", err)
		}
		at.Set(p.topic, p.partition, offset+1)
	}
	return nil
}
