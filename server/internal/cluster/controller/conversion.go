package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// conversionStartTimeout bounds the wait for leaders to hear of a conversion. A leader that has not
// starts with the first request for its partition.
const conversionStartTimeout = 2 * time.Second

// A Converter does the part of a conversion to an event store that concerns the topic's records.
type Converter interface {
	Check(ctx context.Context, topic *meta.Topic) (meta.ConversionCheck, error)
	Start(ctx context.Context, topic *meta.Topic) error
}

// ConvertTopic makes a topic an event store, unless it is one. If that is impossible, the error
// wraps meta.ErrPolicyViolation and names the cause.
func (c *Controller) ConvertTopic(ctx context.Context, name string) error {
	result, err := c.IncrementalAlterConfigs(ctx, &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{{
		Resource: meta.Resource{Type: meta.ResourceTopic, Name: name},
		Changes:  []meta.ConfigChange{{Name: meta.KeyEventStore, Operation: meta.ConfigSet, Value: new("true")}},
	}}})
	if err != nil {
		return err
	}
	return result.Resources[0].Err
}

// checkConversion has the records of a topic checked if a setting makes it an event store, and adds
// the result to checks. The active controller rejects whatever is not checked here.
func (c *Controller) checkConversion(ctx context.Context, r meta.Resource, s meta.Setting, checks map[string]meta.ConversionCheck) error {
	if r.Type != meta.ResourceTopic || !meta.EnablesEventStore(s.Name, s.Value) {
		return nil
	}
	topic := c.View().TopicByName(r.Name)
	if topic == nil || topic.Options.EventStore || topic.Options.Tiered {
		return nil
	}
	check, err := c.config.Converter.Check(ctx, topic)
	if err != nil {
		return fmt.Errorf("check whether topic %q can become an event store: %w", r.Name, err)
	}
	checks[r.Name] = check
	return nil
}

// startConversions starts to index the checked topics that have become event stores.
func (c *Controller) startConversions(ctx context.Context, checks map[string]meta.ConversionCheck) {
	ctx, cancel := context.WithTimeout(ctx, conversionStartTimeout)
	defer cancel()
	for name := range checks {
		if topic := c.View().TopicByName(name); topic != nil && topic.IsConverted() {
			c.config.Logger.Info("topic converted to an event store; its records no longer expire", "topic", name)
			if err := c.config.Converter.Start(ctx, topic); err != nil {
				c.config.Logger.Debug("some partitions are indexed when they are first used", "topic", name, "error", err)
			}
		}
	}
}
