package framework

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
)

const (
	// repeatWarningAfter is how long the log is spared a warning that it already has.
	repeatWarningAfter = time.Minute
	// maxWarnings bounds the different warnings in that time.
	maxWarnings = 10
	// stallLifetime is longer than the pause of a goroutine that waits for something.
	stallLifetime = 3 * time.Second
)

// A throttle keeps a failure that is retried from flooding the log.
type throttle struct {
	mu     sync.Mutex // guards logged
	logged map[string]time.Time
}

func (t *throttle) allows(text string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.logged, func(_ string, at time.Time) bool { return time.Since(at) >= repeatWarningAfter })
	if _, known := t.logged[text]; known || len(t.logged) >= maxWarnings {
		return false
	}
	if t.logged == nil {
		t.logged = map[string]time.Time{}
	}
	t.logged[text] = time.Now()
	return true
}

// A stall says why work waits. The goroutine that waits keeps reporting it.
type stall struct {
	reason   string
	reported time.Time
}

// reportStall puts a reason into the log and the status.
func (s *session) reportStall(reason string) {
	s.stall.Store(&stall{reason, time.Now()})
	if s.stalls.allows(reason) {
		s.logger.Warn("the service is waiting", "service", s.definition.Name, "reason", reason)
	}
}

// stallReason returns why work waits, or "".
func (s *session) stallReason() string {
	if last := s.stall.Load(); last != nil && time.Since(last.reported) < stallLifetime {
		return last.reason
	}
	return ""
}

// reportFailure says why a request about some topics has failed.
func (s *session) reportFailure(ctx context.Context, err error, topics ...string) {
	if client.IsDenied(err) {
		s.reportStall(fmt.Sprintf("the service's user needs Read on the topics %v", topics))
		return
	}
	limited, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	if ids, err := s.client.TopicIDs(limited, topics...); err == nil {
		for _, topic := range topics {
			if ids[topic] == "" && topic == s.definition.Topic && s.topicID(topic) != "" {
				s.reportStall(fmt.Sprintf("topic %s was deleted: stop all instances, and restore it", topic))
				return
			}
			if ids[topic] == "" {
				s.reportStall(fmt.Sprintf("topic %s does not exist: create it, or start the service that owns it", topic))
				return
			}
		}
	}
	if ctx.Err() == nil && !client.IsUnknownTopic(err) { // A topic that was unknown has just been created.
		s.logger.Warn("log is not responding", "service", s.definition.Name, "error", err)
	}
}

// pauseAfter reports a failed request and waits before its retry. It returns an error if ctx has ended.
func (s *session) pauseAfter(ctx context.Context, err error, topics ...string) error {
	s.reportFailure(ctx, err, topics...)
	return sleep(ctx, 4*retryBackoff)
}
