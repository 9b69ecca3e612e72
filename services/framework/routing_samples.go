package framework

import (
	"cmp"
	"hash/crc32"
	"io"
	"os"
	"reflect"
	"runtime"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// Routing is the choice of streams for an input. Two releases that route an input differently would
// both decide on it, or each leave it to the other. Their functions cannot be compared, so the
// instances record where recent inputs went, and a release that disagrees does not start.

const (
	maxSamples   = 256              // of one reaction
	samplePeriod = 30 * time.Second // between two records of a reaction's full list
	// A start reads each reaction's samples with a few replays, since rare inputs are far apart.
	maxSampleReplays = 8
	sampleSpan       = 4096 // offsets of a partition in one replay
)

// A sample says where an input went. The time tells it from another record at its offset, after a loss.
type sample struct {
	Partition int32  `json:"p"`
	Offset    int64  `json:"o"`
	Time      int64  `json:"t"`
	Streams   uint32 `json:"s"` // a checksum
}

func sampleOf(r *client.Record, streams []string) sample {
	var sum uint32
	for _, stream := range streams {
		sum = crc32.Update(sum+1, crc32.IEEETable, []byte(stream))
	}
	return sample{r.Partition, r.Offset, r.Time.UnixMilli(), sum}
}

func (s sample) position(topic string) state.RecordPosition {
	return state.RecordPosition{Topic: topic, Partition: s.Partition, Offset: s.Offset}
}

// routingSamples are those of one reaction, oldest first. Those of a route that has not begun say where
// it would send the inputs.
type routingSamples struct {
	routeID
	TopicIDs [2]string `json:"topicIds"` // of the input and of the service
	Program  string    `json:"program"`
	Samples  []sample  `json:"samples"`

	added     int // since they were published
	published time.Time
}

// A sampler collects the samples of an instance.
type sampler struct {
	program string // set before the first term

	mu        sync.Mutex // guards reactions
	reactions map[routeID]*routingSamples
}

// programID tells builds apart. Go puts a build's id at the start of the executable.
func programID(routers []any) string {
	head := make([]byte, 32<<10)
	path, _ := os.Executable() // Open reports a failure.
	if file, err := os.Open(path); err == nil {
		_, _ = io.ReadFull(file, head) // A part of it serves too.
		_ = file.Close()
	}
	for _, router := range routers {
		head = append(head, runtime.FuncForPC(reflect.ValueOf(router).Pointer()).Name()...)
	}
	return shortHash(string(head), 16)
}

func (p *sampler) add(of routeID, topicIDs [2]string, s sample) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.reactions[of]
	if list == nil || list.TopicIDs != topicIDs {
		list = &routingSamples{routeID: of, TopicIDs: topicIDs, Program: p.program}
		p.reactions[of] = list
	}
	list.Samples = append(list.Samples[max(0, len(list.Samples)+1-maxSamples):], s)
	list.added++
}

// due returns the lists that have changed enough to be recorded again.
func (p *sampler) due() (entries []logEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, list := range p.reactions {
		isGrowing := len(list.Samples) < maxSamples && 4*list.added >= len(list.Samples)
		if list.published.IsZero() || list.added > 0 && (isGrowing || time.Since(list.published) >= samplePeriod) {
			list.added, list.published = 0, time.Now()
			entries = append(entries, logEntry{Routing: new(*list)}) // add only appends, so the two can share the samples.
		}
	}
	return entries
}

// sampleInput adds an input to the samples of its reaction and of the routes after its time.
func (s *session) sampleInput(in *Input, streams []string, topicIDs [2]string) {
	if len(streams) > 0 {
		s.sampler.add(routeID{reaction: in.reaction()}, topicIDs, sampleOf(in.record, streams))
	}
	for _, route := range s.definition.routes[in.reaction()] {
		if !in.record.Time.Before(route.from) {
			continue
		}
		if _, streams := s.core.routeAt(*in.record, route.from); len(streams) > 0 {
			s.sampler.add(routeID{in.reaction(), route.from}, topicIDs, sampleOf(in.record, streams))
		}
	}
}

// routeAt returns the streams of a record, as if it had another time unless that is zero.
func (c *Core) routeAt(r client.Record, at time.Time) (Input, []string) {
	r.Time = cmp.Or(at, r.Time)
	in, reason := c.readInput(&r, "")
	if reason != "" {
		return in, nil
	}
	return in, c.Streams(&in)
}
