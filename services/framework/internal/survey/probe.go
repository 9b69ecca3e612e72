package survey

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

// OriginAttribute names the origin of an event's cause. Only the events of a service's decisions have it.
const OriginAttribute = "causationorigin"

const (
	// recentRecords is how far from the end of each partition a probe looks for the newest event of a type.
	recentRecords = 4096
	// scanReportPeriod is the time between the progress reports of a long scan.
	scanReportPeriod = 2 * time.Second
)

var errScanDone = errors.New("the scan has found its record")

// An inspection holds one component's release against the stored events.
type inspection struct {
	*Survey
	component   *Component
	checkpoints *checkpoints.Log
	partitions  int32 // of its own topic
}

// confirm returns the findings that the stored events do not refute, with their evidence. It reads each topic once.
func (n *inspection) confirm(ctx context.Context, findings deploy.Findings) (deploy.Findings, error) {
	byTopic, decides := map[string][]*deploy.Probe{}, map[string]bool{}
	for _, f := range findings {
		if f.If != nil {
			topic := f.If.Topic
			if isAboutOutbox(f.If) || f.If.Fact == deploy.Unfilled {
				topic = n.component.Release.Topic
			}
			byTopic[topic], decides[topic] = append(byTopic[topic], f.If), decides[topic] || f.Verdict == deploy.Rejected
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		// A start does not wait long for what it only logs, because commands must not wait for inputs.
		limited, cancel := ctx, func() {}
		if !decides[topic] && !n.IsPlan {
			limited, cancel = context.WithTimeout(ctx, optionalWait)
		}
		isPartial, err := n.probe(limited, topic, byTopic[topic])
		if cancel(); err != nil && (decides[topic] || n.IsPlan) {
			return nil, err
		}
		for _, p := range byTopic[topic] {
			p.IsPartial = isPartial || err != nil
		}
	}
	return findings.Confirmed(), nil
}

// probe runs the probes of one topic, one partition at a time, so that a divided instance needs no room for the whole state.
func (n *inspection) probe(ctx context.Context, topic string, probes []*deploy.Probe) (isPartial bool, err error) {
	retained, err := n.retained(ctx, topic)
	if err != nil {
		return false, err
	}
	events := eventProbes{
		inspection: n, topicID: retained.id, newest: map[string]client.Record{}, waiting: map[string]client.Offsets{},
		decode: n.component.Decoder(topic),
	}
	facts := slices.DeleteFunc(slices.Clone(probes), func(p *deploy.Probe) bool { return p.Fact == 0 || p.Fact == deploy.Unfilled || isAboutOutbox(p) })
	backfills := newBackfillProbes(probes)
	started := outboxProbes{fits: n.component.Fits, matches: map[string]map[string][]*deploy.Probe{}}
	started.probes = slices.DeleteFunc(slices.Clone(probes), func(p *deploy.Probe) bool { return !isAboutOutbox(p) })
	events.probes = slices.DeleteFunc(slices.Clone(probes), func(p *deploy.Probe) bool { return p.Fact != 0 })
	if topic != n.component.Release.Topic && n.component.Release.Topic != "" {
		retained.start = events.beginReactions(topic, retained)
	}
	ends := retained.end[topic]
	if isPartial = n.Sample > 0 && n.Sample < len(ends); isPartial {
		ends = ends[:n.Sample]
	}
	report := n.progress(topic, client.Offsets{topic: ends}, retained.start)
	for i, end := range ends {
		one := topicRange{id: retained.id, start: client.Offsets{}, end: client.Offsets{}}
		one.start.Set(topic, int32(i), retained.start.Offset(topic, int32(i)))
		one.end.Set(topic, int32(i), end)
		read := func(visit func(*client.Record) error) error {
			return n.scan(ctx, one, report, func(r *client.Record) error {
				events.visit(r)
				started.visit(r)
				backfills.visit(r)
				return visit(r)
			})
		}
		if len(facts) > 0 && end > 0 {
			err = n.replay(topic, one, read, facts)
		} else {
			err = read(func(*client.Record) error { return nil })
		}
		if err != nil {
			return isPartial, err
		}
		started.count()
		backfills.count()
	}
	for _, r := range events.newest {
		events.match(&r, func(p *deploy.Probe) bool { return p.Newest && !events.isWaiting(p.Type, &r) })
	}
	return isPartial, nil
}

// eventProbes count the events of one topic.
type eventProbes struct {
	*inspection
	probes  []*deploy.Probe
	decode  func(client.Record) (Event, bool)
	topicID string
	// Both maps are empty unless the probes are for reactions. They have each type's newest record, and where its reaction is.
	newest  map[string]client.Record
	waiting map[string]client.Offsets
}

// beginReactions finds the inputs that each reaction has yet to read, and returns where the scan has to start.
func (e *eventProbes) beginReactions(topic string, retained topicRange) client.Offsets {
	from := progress.Combine(retained.end, nil, func(end, _ int64) int64 { return end - recentRecords })
	recorded := e.checkpoints.Reactions()
	for _, p := range e.probes {
		r, at := checkpoints.Reaction{Topic: topic, Type: p.Type}, retained.end
		track := r
		if start, hasStart := e.component.StoredStarts[r]; !hasStart && !recorded[r].Added {
			track = checkpoints.Reaction{}
		} else if _, goesBack := e.component.StoredStarts[r.Before(start)]; goesBack {
			track = r.Before(start)
		}
		for partition := range max(1, e.partitions) {
			c, _ := e.checkpoints.Checkpoint(checkpoints.Track{Partition: partition, Reaction: track})
			at = progress.Min(at, c.Offsets)
		}
		if e.waiting[p.Type], from = at, progress.Min(from, at); p.Skipped || p.All {
			from = progress.Min(from, nil)
		}
	}
	return progress.Max(retained.start, from)
}

// isWaiting reports whether the release is going to read a record. A fold reads all of them.
func (e *eventProbes) isWaiting(eventType string, r *client.Record) bool {
	at, isInput := e.waiting[eventType]
	start, _ := checkpoints.EarliestStart(e.component.StoredStarts, checkpoints.Reaction{Topic: r.Topic, Type: eventType})
	return !isInput || r.Offset >= at.Offset(r.Topic, r.Partition) && !r.Time.Before(start)
}

func (e *eventProbes) visit(r *client.Record) {
	eventType := e.match(r, func(p *deploy.Probe) bool { return p.All || p.Skipped != e.isWaiting(p.Type, r) })
	if _, isInput := e.waiting[eventType]; isInput && !r.Time.Before(e.newest[eventType].Time) {
		e.newest[eventType] = *r
	}
}

// match counts a record for the probes that apply to it. It returns its type, or a text that is none if it does not count.
func (e *eventProbes) match(r *client.Record, applies func(*deploy.Probe) bool) (eventType string) {
	decoded, isEvent := e.decode(*r)
	drop := checkpoints.Drop{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TopicID: e.topicID}
	_, isInput := e.waiting[decoded.Type]
	if !isEvent || e.checkpoints.HasDrop(drop) || isInput && e.checkpoints.HasDrop(drop.OfInput(r.Time)) {
		return "\x00"
	}
	value := sync.OnceValue(func() (value any) {
		_ = json.Unmarshal(decoded.Data, &value) // What is no JSON neither has nor lacks a member.
		return value
	})
	for _, p := range e.probes {
		if p.Type == decoded.Type && applies(p) && p.Matches(value, decoded.IsReadable) && p.MatchesRequired(decoded.Data) {
			p.Add(1, decoded.Stream)
		}
	}
	return decoded.Type
}

// writerOf returns the service whose decisions are in a component's topic. That is the component itself
// if it has appended any event. The records of calls and timers name no writer, so hasOutbox reports those.
func (s *Survey) writerOf(ctx context.Context, d *Component) (writer string, hasOutbox bool, err error) {
	if d.Release.Topic == "" {
		return "", false, nil
	}
	retained, err := s.retained(ctx, d.Release.Topic)
	if err != nil {
		return "", false, err
	}
	err = s.scan(ctx, retained, s.progress(d.Release.Topic, retained.end, retained.start), func(r *client.Record) error {
		source, _ := r.LastHeader(event.HeaderSource)
		_, isDecision := r.LastHeader("ce_" + OriginAttribute)
		hasOutbox = hasOutbox || isDecision && outbox.IsInternal(r)
		switch name, isService := strings.CutPrefix(string(source), event.Source("")); {
		case isService && name == d.Writer:
			writer = d.Release.Name
			return errScanDone
		case isService && isDecision:
			writer = name
		}
		return nil
	})
	return writer, hasOutbox, err
}

// progress returns a function that counts one record, and logs the progress of a long scan.
func (s *Survey) progress(topic string, end, start client.Offsets) func() {
	total, read, reported := end.Events()-progress.Min(end, start).Events(), 0, time.Now()
	return func() {
		if read++; time.Since(reported) >= scanReportPeriod {
			reported = time.Now()
			s.Logger.Info("checking the release against the stored events", "topic", topic, "read", read, "total", total)
		}
	}
}

// scan visits a range of records, until visit returns an error or errScanDone.
func (s *Survey) scan(ctx context.Context, retained topicRange, report func(), visit func(*client.Record) error) error {
	err := s.Log.Replay(ctx, client.ReplayRequest{From: retained.start, To: retained.end, Visit: func(r client.Record) error {
		if report(); r.Marker {
			return nil
		}
		return visit(&r)
	}})
	if errors.Is(err, errScanDone) {
		return nil
	}
	return s.excuse(err)
}
