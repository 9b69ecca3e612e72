package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
)

// unrepeatable says that a build has disagreed with its own samples, so a Reroute cannot agree with them either.
type unrepeatable struct {
	reaction
	Program string `json:"program"`
}

var errRouting = errors.New("inputs could be skipped or decided on twice")

// checkRouting routes the recorded samples again. It must run before the instance follows the checkpoints.
func (s *session) checkRouting(ctx context.Context) error {
	d := s.definition
	if err := s.checkVotes(); err != nil {
		return err
	}
	s.sampler.program, s.sampler.reactions = programID(d.routers), map[routeID]*routingSamples{}
	var entries []logEntry
	for _, recorded := range s.shared.recordedSamples() {
		r := recorded.routeID
		build := unrepeatable{r.reaction, recorded.Program}
		isCurrent := r.From.IsZero() && s.core.tags[r.reaction] != "" || d.hasRoute(r)
		if !isCurrent || recorded.Program != s.sampler.program && s.shared.unrepeatable[build] && len(d.routes[r.reaction]) > 0 {
			continue
		}
		err := s.routeSamples(ctx, recorded)
		for ; err != nil && !errors.Is(err, errRouting) && !client.IsDenied(err); err = s.routeSamples(ctx, recorded) {
			if err := s.pauseAfter(ctx, err, r.Topic); err != nil {
				return err
			}
		}
		switch {
		case !errors.Is(err, errRouting):
		case recorded.Program != s.sampler.program:
			return fmt.Errorf("%s: %w: keep the previous function, and declare the new one with Reroute and a later time", d.Name, err)
		default: // No release is left to go back to, so exiting would turn every restart into an outage.
			detail := fmt.Sprintf("%v: undo any changed setting, and use Reroute to choose the streams from the event alone", err)
			entries = append(entries, logEntry{Unrepeatable: &build})
			s.warning.Store(&detail)
			s.logger.Error("routing is not repeatable", "service", d.Name, "detail", detail)
		}
	}
	return s.awaitPublished(ctx, append(entries, s.sampler.due()...))
}

// recordedSamples returns the samples of parked inputs, and then those of recent ones.
func (l *checkpointLog) recordedSamples() (all []*routingSamples) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, recent := range l.samples {
		parked := *recent
		parked.Samples = nil
		for _, c := range l.checkpoints {
			parked.Samples = append(parked.Samples, c.Samples[id.reaction.String()]...)
		}
		if id.From.IsZero() && len(parked.Samples) > 0 {
			all = append(all, &parked)
		}
		all = append(all, recent)
	}
	return all
}

// routeSamples compares the samples that the log still has, and keeps them for the next record.
func (s *session) routeSamples(ctx context.Context, recorded *routingSamples) error {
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
	s.sampler.reactions[recorded.routeID] = &routingSamples{routeID: recorded.routeID, TopicIDs: recorded.TopicIDs, Program: s.sampler.program}
	left := slices.DeleteFunc(slices.Clone(recorded.Samples), func(sample sample) bool {
		p := sample.position(topic)
		return isBelow(p, start) || !isBelow(p, end)
	})
	var mismatch error
	for range maxSampleReplays {
		request, wanted := takeNewest(topic, &left)
		request.Visit = func(r client.Record) error {
			sum, found := wanted[sampleOf(&r, nil)]
			if !found {
				return nil
			}
			in, streams := s.core.routeAt(r, recorded.From)
			// An input that one release skips is still decided on at most once.
			if now := sampleOf(&r, streams); now.Streams == sum || len(streams) == 0 {
				now.Streams = sum
				s.sampler.add(recorded.routeID, recorded.TopicIDs, now)
				s.sampleInput(&in, nil, recorded.TopicIDs) // A new route has no samples yet.
			} else {
				mismatch = fmt.Errorf("the reaction to %s now chooses other streams for partition %d offset %d (%s), so %w",
					recorded.reaction, r.Partition, r.Offset, r.Time.UTC().Format(time.RFC3339), errRouting)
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
