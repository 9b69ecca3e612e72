package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"reflect"
	"runtime"
	"slices"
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

// routingSamples are those of one reaction, oldest first.
type routingSamples struct {
	reaction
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
	reactions map[reaction]*routingSamples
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

func (p *sampler) add(of reaction, topicIDs [2]string, s sample) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.reactions[of]
	if list == nil || list.TopicIDs != topicIDs {
		list = &routingSamples{reaction: of, TopicIDs: topicIDs, Program: p.program}
		p.reactions[of] = list
	}
	list.Samples = append(list.Samples[max(0, len(list.Samples)+1-maxSamples):], s)
	list.added++
}

// due returns the lists that have changed enough to be recorded again. It first removes the parked
// inputs, whose fix may send them to other streams.
func (p *sampler) due(isParked func(state.RecordPosition) bool) (entries []logEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, list := range p.reactions {
		parked := func(s sample) bool { return isParked(s.position(list.Topic)) }
		if slices.ContainsFunc(list.Samples, parked) {
			list.Samples, list.published = slices.DeleteFunc(slices.Clone(list.Samples), parked), time.Time{}
		}
		isGrowing := len(list.Samples) < maxSamples && 4*list.added >= len(list.Samples)
		if list.published.IsZero() || list.added > 0 && (isGrowing || time.Since(list.published) >= samplePeriod) {
			list.added, list.published = 0, time.Now()
			entries = append(entries, logEntry{Routing: new(*list)}) // add only appends, so the two can share the samples.
		}
	}
	return entries
}

var errRouting = errors.New("inputs could be skipped or decided on twice")

// checkRouting routes the recorded samples again. It must run before the instance follows the checkpoints.
func (s *session) checkRouting(ctx context.Context) error {
	d := s.definition
	parked, _, err := s.parkedInputs.of(s.core)
	if err != nil {
		return err
	}
	isParked := s.shared.parkedAnywhere(parked)
	s.sampler.program, s.sampler.reactions = programID(d.routers), map[reaction]*routingSamples{}
	for _, r := range d.reactions() {
		recorded := s.shared.samples[r]
		if recorded == nil {
			continue
		}
		err := s.routeSamples(ctx, recorded, isParked)
		for ; err != nil && !errors.Is(err, errRouting) && !client.IsDenied(err); err = s.routeSamples(ctx, recorded, isParked) {
			if err := s.pauseAfter(ctx, err, r.Topic); err != nil {
				return err
			}
		}
		switch {
		case !errors.Is(err, errRouting):
		case recorded.Program != s.sampler.program:
			return fmt.Errorf("%s: %w: restore the function that chooses the streams, and declare the new one with Reroute", d.Name, err)
		default: // No release is left to go back to, so exiting would turn every restart into an outage.
			detail := fmt.Sprintf("%v: choose the streams from the event alone, without a clock, randomness or settings", err)
			s.warning.Store(&detail)
			s.logger.Error("routing is not repeatable", "service", d.Name, "detail", detail)
		}
	}
	return s.awaitPublished(ctx, s.sampler.due(isParked))
}

// routeSamples compares the samples that the log still has, and keeps them for the next record.
func (s *session) routeSamples(ctx context.Context, recorded *routingSamples, isParked func(state.RecordPosition) bool) error {
	topic := recorded.Topic
	ids, err := s.client.TopicIDs(ctx, topic)
	if err != nil || recorded.TopicIDs != [2]string{ids[topic], s.topicID(s.definition.Topic)} {
		return err
	}
	start, startErr := s.client.StartOffsets(ctx, topic)
	end, err := s.client.StableOffsets(ctx, topic)
	if err := cmp.Or(startErr, err); err != nil {
		return err
	}
	s.sampler.reactions[recorded.reaction] = &routingSamples{reaction: recorded.reaction, TopicIDs: recorded.TopicIDs, Program: s.sampler.program}
	left := slices.DeleteFunc(slices.Clone(recorded.Samples), func(sample sample) bool {
		p := sample.position(topic)
		return isBelow(p, start) || !isBelow(p, end) || isParked(p)
	})
	var mismatch error
	for range maxSampleReplays {
		request, wanted := takeNewest(topic, &left)
		request.Visit = func(r client.Record) error {
			sum, found := wanted[sampleOf(&r, nil)]
			if !found {
				return nil
			}
			var streams []string
			if in, reason := s.core.readInput(&r, ""); reason == "" {
				streams = s.core.Streams(&in)
			}
			// An input that one release skips is still decided on at most once.
			if now := sampleOf(&r, streams); now.Streams == sum || len(streams) == 0 {
				now.Streams = sum
				s.sampler.add(recorded.reaction, recorded.TopicIDs, now)
			} else {
				mismatch = fmt.Errorf("the reaction to %s now chooses other streams for partition %d offset %d, so %w", recorded.reaction, r.Partition, r.Offset, errRouting)
			}
			return nil
		}
		if err := s.client.Replay(ctx, request); err != nil || mismatch != nil {
			return cmp.Or(mismatch, err)
		}
	}
	return nil
}

// takeNewest removes the newest samples that one replay can read. It returns their checksums, by the
// rest of each sample.
func takeNewest(topic string, samples *[]sample) (client.ReplayRequest, map[sample]uint32) {
	to, wanted := client.Offsets{}, map[sample]uint32{}
	for _, s := range *samples {
		to.Set(topic, s.Partition, max(s.Offset+1, to.Offset(topic, s.Partition)))
	}
	from := to.Clone()
	*samples = slices.DeleteFunc(*samples, func(s sample) bool {
		if s.Offset < to.Offset(topic, s.Partition)-sampleSpan {
			return false
		}
		from.Set(topic, s.Partition, min(s.Offset, from.Offset(topic, s.Partition)))
		wanted[sample{s.Partition, s.Offset, s.Time, 0}] = s.Streams
		return true
	})
	return client.ReplayRequest{From: from, To: to}, wanted
}
