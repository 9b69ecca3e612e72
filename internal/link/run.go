package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/sleep"
)

const (
	roundInterval = time.Second
	// hurriedInterval is the pause between rounds while the next one has something to do.
	hurriedInterval = 100 * time.Millisecond
	configInterval  = 5 * time.Second
	// retryInterval is how long a topic rests after a cluster has rejected its records.
	retryInterval = 10 * time.Second
)

// Run copies until ctx ends. It outlasts every error, and logs those that persist.
func (l *Link) Run(ctx context.Context) {
	ctx, r := l.newRunner(ctx, l.config.Topics.selects)
	defer r.close()
	problems := &problemLog{logger: l.logger}
	for pause := time.Duration(0); sleep.For(ctx, pause) == nil; {
		s, err := r.copyTopics(ctx)
		hurry := err == nil && pause != hurriedInterval && len(s.in(Unlinked)) > 0
		var status *Status
		if err == nil {
			r.takeOver(ctx, s)
			status = s.status(l.config.Topics)
			status.Groups, status.UnmatchedGroups, err = r.copyGroups(ctx, s)
			l.latest.Store(status)
		}
		l.isOutdated.Store(status == nil)
		if pause = roundInterval; hurry {
			pause = hurriedInterval
		} else if ctx.Err() == nil {
			problems.update(status, err)
		}
	}
}

// A runner holds what Run or Promote remembers between rounds. One goroutine uses it.
type runner struct {
	*Link
	selects   func(topic string) bool
	cancel    context.CancelFunc
	copier    *copier
	feeds     map[partitionName]*feed
	topics    map[[16]byte]*topicCopy // by the id in Stela
	groups    map[string]*groupCopy
	waits     waits
	takeovers map[string]failure // by topic
}

type topicCopy struct {
	configuredAt time.Time // Records are copied only once the topic has had its source's configs.
	omitted      omissions
	tombstones   tombstoneWatch
	stalls       stallWatch
	rejection    failure
}

// newRunner also returns the context for the rounds, which close ends.
func (l *Link) newRunner(ctx context.Context, selects func(string) bool) (context.Context, *runner) {
	ctx, cancel := context.WithCancel(ctx)
	return ctx, &runner{
		Link: l, selects: selects, cancel: cancel,
		copier: &copier{link: l, writer: placed.NewWriter(l.target.kafka), lanes: map[int32][]*feed{}},
		feeds:  map[partitionName]*feed{}, topics: map[[16]byte]*topicCopy{}, groups: map[string]*groupCopy{},
	}
}

func (r *runner) close() {
	r.cancel()
	r.copier.running.Wait()
}

// copyTopics is the part of a round that keeps the topics going.
func (r *runner) copyTopics(ctx context.Context) (*survey, error) {
	for _, f := range r.feeds {
		f.confirmed = f.written.Load()
	}
	s, err := r.survey(ctx, r.selects)
	if err != nil {
		return nil, err
	}
	r.createMissing(ctx, s)
	copying := s.in(Copying)
	for _, p := range copying {
		if r.topics[p.copy.id] == nil {
			r.topics[p.copy.id] = &topicCopy{omitted: omissions{}}
		}
		if t := r.topics[p.copy.id]; time.Since(t.rejection.at) < retryInterval {
			p.fail(t.rejection.err)
		} else if p.isCompacted() && p.isKnown() {
			p.fail(r.watchTombstones(ctx, &t.tombstones, p, s.began))
		}
	}
	r.copyConfigs(ctx, s)
	r.retireFeeds(s)
	r.startFeeds(ctx, s)
	r.watchProgress(ctx, s, copying)
	return s, ctx.Err()
}

func (r *runner) copyConfigs(ctx context.Context, s *survey) {
	due := r.describeSources(ctx, slices.DeleteFunc(s.in(Copying), func(p *pair) bool {
		return time.Since(r.topics[p.copy.id].configuredAt) < configInterval
	}))
	copies := make([]*topic, len(due))
	for i, p := range due {
		copies[i] = p.copy
	}
	r.target.describeConfigs(ctx, copies)
	inParallel(due, func(p *pair) {
		t, err := r.topics[p.copy.id], p.copy.err
		reported := maps.Clone(t.omitted)
		if err == nil {
			err = applyAccepted(changes(p.source.configs, p.copy.configs, s.target.brokers, t.omitted), t.omitted, func(set settings) error {
				return r.overwriteConfigs(ctx, p, set)
			})
		}
		if p.fail(err); err == nil {
			t.configuredAt = time.Now()
		}
		for config, reason := range t.omitted {
			if reported[config] == "" {
				r.logger.Warn("a config is not copied", "topic", p.name, "config", config, "reason", reason)
			}
		}
	})
}

// overwriteConfigs reports the values that it replaces. Somebody may have raised a copy's retention
// in Stela, and would otherwise rely on it.
func (r *runner) overwriteConfigs(ctx context.Context, p *pair, wanted settings) error {
	set, reset := asInSource(p.source.configs, p.copy.configs, wanted)
	if err := r.target.setConfigs(ctx, p.name, set, reset...); err != nil {
		return err
	}
	for name, value := range wanted {
		if old := p.copy.configs[name]; old.own && old.value != value {
			r.logger.Warn("replaced a config, because a copy follows its source until the promotion", "topic", p.name, "config", name, "from", old.value, "to", value)
		}
	}
	return nil
}

var errRetired = errors.New("the partition has changed")

// retireFeeds removes the feeds that have failed, and those that no longer match the survey.
func (r *runner) retireFeeds(s *survey) {
	for name, f := range r.feeds {
		p := s.named[name.topic]
		switch err := f.err(); {
		case p == nil || p.state != Copying || p.copy.id != f.copyID:
		case p.source.partition(name.number) == nil || p.source.partition(name.number).location != f.source:
		case f.hasLostRecords(p.copy.partition(name.number)):
			r.topics[f.copyID].tombstones = tombstoneWatch{}
		case err == nil:
			continue
		case errors.Is(err, placed.ErrMoved) || errors.Is(err, placed.ErrOpen) || errors.Is(err, placed.ErrGone):
			// Another command has written, promoted or cancelled the topic.
		default:
			if p.fail(err); p.state == Stopped {
				r.topics[f.copyID].rejection = failure{err, time.Now()}
			}
		}
		f.fail(errRetired)
		delete(r.feeds, name)
	}
}

// startFeeds gives a feed to each partition that has none, if its last records equal the source's.
func (r *runner) startFeeds(ctx context.Context, s *survey) {
	var (
		tails []*tail
		names []string
	)
	for _, p := range s.in(Copying) {
		for source, copied := range p.partitions {
			if r.feeds[source.partitionName] == nil && !r.topics[p.copy.id].configuredAt.IsZero() {
				tails, names = append(tails, &tail{pair: p, source: source, copied: copied}), append(names, p.name)
			}
		}
	}
	if len(tails) == 0 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	handles, err := r.copier.writer.Partitions(limited, slices.Compact(names)...)
	tails = slices.DeleteFunc(tails, func(t *tail) bool {
		if t.pair.fail(err); int(t.source.number) >= len(handles[t.pair.name]) || err != nil {
			return true
		}
		t.end = handles[t.pair.name][t.source.number].End()
		return t.end < t.copied.end // The survey has not judged an end that is lower than its own.
	})
	r.compareTails(ctx, tails)
	r.retireFeeds(s) // A topic stops as a whole.
	var started []*feed
	for _, t := range tails {
		if t.err != nil || t.pair.state != Copying {
			continue
		}
		if from := t.pair.firstLacking(t.source.number, t.end); from < t.source.start {
			r.logger.Info("skipping records that the source has deleted", "topic", t.pair.name, "partition", t.source.number, "from", from, "to", t.source.start-1)
		}
		handle := handles[t.pair.name][t.source.number]
		f := &feed{source: t.source.location, copyID: t.pair.copy.id, copy: handle, start: handle.Start(), next: max(t.end, t.source.start)}
		f.isBehind = f.next < t.source.stable
		f.written.Store(t.end)
		handle.OnRetry = func(err error) { f.delay.Store(new(fmt.Errorf("write to Stela: %w", err))) }
		handle.TrimTo(t.source.start)
		r.feeds[t.source.partitionName], started = f, append(started, f)
	}
	r.copier.start(ctx, started)
}
