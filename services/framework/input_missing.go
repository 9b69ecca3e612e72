package framework

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/sleep"
)

// A topic that does not exist has no inputs. A term leaves it out, so that the other reactions and the timers go on.

// errNewInputTopic ends a term, so that the next one reads the topic.
var errNewInputTopic = errors.New("an input topic has been created")

// inputs returns the input topics, without those that were missing when the latest term began.
func (v *topicView) inputs() []string {
	if existing := v.existing.Load(); existing != nil {
		return *existing
	}
	return v.definition.Inputs
}

// missingInputs returns the topics that inputs leaves out.
func (v *topicView) missingInputs() []string {
	existing := v.inputs()
	return slices.DeleteFunc(slices.Clone(v.definition.Inputs), func(topic string) bool { return slices.Contains(existing, topic) })
}

// findInputs sets the result of inputs. It retries until ctx ends.
func (v *topicView) findInputs(ctx context.Context) error {
	return v.retry(ctx, v.definition.Inputs, func() error {
		ids, err := v.client.TopicIDs(ctx, append([]string{v.definition.Topic}, v.definition.Inputs...)...)
		if err == nil && ids[v.definition.Topic] == "" { // A node that is catching up knows no topics.
			err = fmt.Errorf("the node does not know topic %s", v.definition.Topic)
		}
		if err == nil {
			v.existing.Store(new(slices.DeleteFunc(slices.Clone(v.definition.Inputs), func(topic string) bool { return ids[topic] == "" })))
		}
		return err
	})
}

// checkMissing returns nil if the missing input topics are known to be missing still.
func (v *topicView) checkMissing(ctx context.Context) error {
	missing := v.missingInputs()
	if len(missing) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	ids, err := v.client.TopicIDs(ctx, missing...)
	if len(ids) > 0 {
		return errNewInputTopic
	}
	if err == nil {
		v.reportMissing(missing[0])
	}
	return err
}

func (v *topicView) reportMissing(topic string) {
	v.notices.reportStall(fmt.Sprintf("topic %s does not exist: create it, or start the service that owns it", topic))
}

// awaitMissing returns errNewInputTopic once a missing input topic exists, or the cause of ctx.
func (v *topicView) awaitMissing(ctx context.Context) error {
	for len(v.missingInputs()) > 0 && ctx.Err() == nil {
		if err := v.checkMissing(ctx); errors.Is(err, errNewInputTopic) { // The monitor reports a log that does not respond.
			return err
		}
		_ = sleep.For(ctx, 2*retryBackoff)
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
