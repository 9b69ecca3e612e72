package framework

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/deploy"
)

const (
	// recentRecords is how far from the end of each partition a probe looks for the newest event of a type.
	recentRecords = 4096
	// scanReportPeriod is the time between the progress reports of a long scan.
	scanReportPeriod = 2 * time.Second
)

var errScanDone = errors.New("the scan has found its record")

// confirm removes the findings whose probes match no stored event.
func (s *survey) confirm(ctx context.Context, d *Definition, shared *checkpoints.Log, findings deploy.Findings) (deploy.Findings, error) {
	byTopic, matched := map[string][]*deploy.Probe{}, map[*deploy.Probe]bool{}
	for _, f := range findings {
		if f.If != nil {
			byTopic[f.If.Topic] = append(byTopic[f.If.Topic], f.If)
		}
	}
	for _, probes := range byTopic {
		if err := s.probe(ctx, d, shared, probes, matched); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(findings, func(f deploy.Finding) bool { return f.If != nil && !matched[f.If] }), nil
}

// probe runs the probes of one topic in a single scan. They agree in Newest, which depends on the topic.
func (s *survey) probe(ctx context.Context, d *Definition, shared *checkpoints.Log, probes []*deploy.Probe, matched map[*deploy.Probe]bool) error {
	topic, onlyNewest := probes[0].Topic, probes[0].Newest
	retained, err := s.retained(ctx, topic)
	if err != nil {
		return err
	}
	if onlyNewest {
		for partition, end := range retained.end[topic] {
			retained.start.Set(topic, int32(partition), max(retained.start.Offset(topic, int32(partition)), end-recentRecords))
		}
	}
	decoder, _ := d.decoder(topic)
	reader := &Core{definition: *d, decoders: map[string]event.Decoder{topic: decoder}} // Decoding needs no database.
	newest := map[string]time.Time{}
	return s.scan(ctx, topic, retained, func(r *client.Record) bool {
		e, err := reader.decode(r)
		isDropped := shared.HasDrop(checkpoints.Drop{RecordPosition: positionOf(r), TopicID: retained.id})
		if e.Foreign || isDropped || onlyNewest && r.Time.Before(newest[e.Type]) {
			return false
		}
		if _, isLeft := e.Data.(unread); isLeft && topic == d.Topic { // OnForeign leaves the JSON to the fold.
			_, err = d.eventDecoders[e.Type](r.Value)
		}
		for _, p := range probes {
			if p.Type == e.Type && (onlyNewest || !matched[p]) {
				matched[p], newest[e.Type] = p.Matches(r.Value, err == nil), r.Time
			}
		}
		return !onlyNewest && !slices.ContainsFunc(probes, func(p *deploy.Probe) bool { return !matched[p] })
	})
}

// writerOf returns the service whose decisions are in a component's topic. That is the component itself
// if it has appended any event.
func (s *survey) writerOf(ctx context.Context, d *Definition) (writer string, err error) {
	if d.Topic == "" {
		return "", nil
	}
	retained, err := s.retained(ctx, d.Topic)
	if err != nil {
		return "", err
	}
	decoder, _ := d.decoder(d.Topic)
	err = s.scan(ctx, d.Topic, retained, func(r *client.Record) bool {
		source, _ := r.Header(event.HeaderSource)
		_, isDecision := r.Header("ce_" + originAttribute)
		switch name, isService := strings.CutPrefix(string(source), event.Source("")); {
		case isService && name == decoder.Writer:
			writer = d.StoredName()
		case isService && isDecision:
			writer = name
		}
		return writer == d.StoredName()
	})
	return writer, err
}

// scan visits a range of records until isDone returns true.
func (s *survey) scan(ctx context.Context, topic string, retained topicRange, isDone func(*client.Record) bool) error {
	total, read, reported := retained.end.Events()-retained.start.Events(), 0, time.Now()
	if total <= 0 {
		return nil
	}
	err := s.log.Replay(ctx, client.ReplayRequest{
		From: retained.start, To: retained.end,
		Visit: func(r client.Record) error {
			if read++; !r.Marker && isDone(&r) {
				return errScanDone
			}
			return nil
		},
		Progress: func(client.Progress) {
			if time.Since(reported) >= scanReportPeriod {
				reported = time.Now()
				s.logger.Info("checking the release against the stored events", "topic", topic, "read", read, "total", total)
			}
		},
	})
	if errors.Is(err, errScanDone) {
		return nil
	}
	return s.excuse(err)
}
