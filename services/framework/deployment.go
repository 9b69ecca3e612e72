package framework

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/survey"
)

// A deployment checks a release once for all components of a program, before any of them creates a
// topic or changes its directory.
type deployment struct {
	survey      survey.Survey
	definitions []Definition  // in the order of the survey's components
	claimed     atomic.Bool   // one component runs the check for all
	admitted    chan struct{} // closed once the check has passed
	// releases has an entry for each component's name. It does not change once admitted is closed.
	releases map[string]*admission
}

// An admission is the release of one component that has passed the check.
type admission struct {
	deploy.Component
	starts   map[reaction]time.Time // see checkpoints.Log.Starts
	recorded chan struct{}          // closed once the log has its declarations
	siblings []*admission           // whose reactions may be new
	// isRestart says that the release has passed only for this instance, which has been running it.
	isRestart bool
}

func newDeployment(config Config, definitions []Definition, shared bool) *deployment {
	s := survey.Survey{Log: config.Client, Logger: config.Logger, Components: surveyed(definitions...), Data: config.State, Shared: shared}
	return &deployment{survey: s, definitions: definitions, admitted: make(chan struct{}), releases: map[string]*admission{}}
}

// surveyed returns the definitions as the survey sees them.
func surveyed(definitions ...Definition) (components []survey.Component) {
	for _, d := range definitions {
		own, _ := d.decoder(d.Topic)
		components = append(components, survey.Component{
			Name: d.Name, Release: d.describe(), CheckpointTopic: d.checkpointTopic(), FoldedTopics: d.foldedTopics(),
			Writer: own.Writer, IsExternal: d.external != nil, Reactions: d.reactions(), Starts: d.starts, Decoder: d.surveyDecoder, Fits: d.fits,
			AcceptedRetention: d.acceptedRetention,
			Replay: func(partition survey.Partition, visitParked func(*client.Record)) error {
				return replayPartition(d, partition, visitParked)
			},
		})
	}
	return components
}

// surveyDecoder implements survey.Component.Decoder.
func (d *Definition) surveyDecoder(topic string) func(client.Record) (survey.Event, bool) {
	decoder, _ := d.decoder(topic)
	reader := &Core{definition: *d, decoders: map[string]event.Decoder{topic: decoder}} // Decoding needs no database.
	return func(r client.Record) (survey.Event, bool) {
		decoded, err := reader.decode(&r)
		if decoded.Foreign || isRemoval(&decoded) || outbox.IsInternal(&r) {
			return survey.Event{}, false
		}
		if _, isLeft := decoded.Data.(unread); isLeft && r.Topic == d.Topic { // OnForeign leaves the JSON to the fold.
			_, err = d.eventDecoders[decoded.Type](r.Value)
		}
		return survey.Event{Type: decoded.Type, Stream: decoded.Stream, Data: r.Value, IsReadable: err == nil && decoded.Data != nil}, true
	}
}

// admit sets s.release, unless the release is rejected or ctx ends.
func (s *Service) admit(ctx context.Context) (err error) {
	s.checking.Store(true)
	defer s.checking.Store(false)
	d := s.config.deployment
	if d == nil {
		d = newDeployment(s.config, []Definition{s.definition}, false)
	}
	s.release, err = d.admit(spans.Housekeeping(ctx), s.definition.Name)
	return err
}

// admit returns a component's release once the program may start, and nil if ctx ends before. Only one
// caller gets the error of a rejection, and must end the contexts of the others.
func (d *deployment) admit(ctx context.Context, name string) (*admission, error) {
	if !d.claimed.Swap(true) {
		if err := d.check(ctx); err != nil && ctx.Err() == nil {
			return nil, err
		}
	}
	select {
	case <-ctx.Done():
		return nil, nil
	case <-d.admitted:
		return d.releases[name], nil
	}
}

// check waits for the log, and closes admitted unless the release is rejected.
func (d *deployment) check(ctx context.Context) error {
	program, results, err := d.survey.Compare(ctx)
	for ; err != nil; program, results, err = d.survey.Compare(ctx) {
		if sleep.For(ctx, 4*retryBackoff) != nil {
			return context.Cause(ctx)
		}
		d.survey.Logger.Warn("the release cannot be checked yet", "error", err)
	}
	for i, findings := range results {
		err = errors.Join(err, rejections(d.definitions[i].Name, findings))
	}
	if err != nil {
		return err
	}
	var changed []*admission
	for i, c := range program.Components {
		r, name := &admission{Component: c, starts: d.survey.Components[i].StoredStarts, recorded: make(chan struct{})}, d.definitions[i].Name
		if d.releases[name] = r; !c.IsDeployed() && len(d.definitions[i].Inputs) > 0 {
			changed = append(changed, r)
		}
		for _, f := range results[i] {
			r.isRestart = r.isRestart || f.IsRestart
			d.survey.Logger.Info("deployment", "service", name, "verdict", f.Verdict.String(), "change", f.Summary())
		}
	}
	for _, r := range d.releases {
		r.siblings = changed
	}
	close(d.admitted)
	return nil
}

// rejections returns the findings that reject a component as an error, or nil.
func rejections(component string, findings deploy.Findings) (err error) {
	for _, f := range findings {
		if f.Verdict == deploy.Rejected {
			err = errors.Join(err, fmt.Errorf("%s: %s", component, f))
		}
	}
	return err
}

// checkLateTopics completes the check for the projected topics that did not exist yet. It must come before the release
// is recorded, because a recorded one is not checked again.
func (v *topicView) checkLateTopics(ctx context.Context) error {
	late := map[string]deploy.Retention{}
	for topic, retention := range v.release.Retention {
		if retention != deploy.Undecided {
			continue
		}
		if err := v.retry(ctx, []string{topic}, func() (err error) { late[topic], err = survey.RetentionOf(ctx, v.client, topic); return err }); err != nil {
			return err
		}
	}
	return rejections(v.definition.Name, v.release.CheckRetention(late))
}

func (r *admission) isRecorded() bool {
	select {
	case <-r.recorded:
		return true
	default:
		return false
	}
}

// isMissingFrom reports whether the release has to be added to the recorded ones. A session that only
// restarts has not been checked again, so it must not make its release the last one to have started. Nor must an
// instance that has passed as a restart, because the last release starts everywhere without a check.
func (r *admission) isMissingFrom(recorded []deploy.Description) bool {
	id := r.Release.ID()
	place := slices.IndexFunc(recorded, func(d deploy.Description) bool { return d.ID() == id })
	return place < 0 || place < len(recorded)-1 && !r.isRecorded() && !r.isRestart
}

// awaitSiblings marks the release as recorded, and waits until the program's new reactions are too. Old
// instances could otherwise pass over an event that this component appends for one of them.
func (r *admission) awaitSiblings(ctx context.Context) error {
	if !r.isRecorded() {
		close(r.recorded)
	}
	for _, sibling := range r.siblings {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-sibling.recorded:
		}
	}
	return nil
}
