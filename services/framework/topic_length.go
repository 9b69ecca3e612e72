package framework

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/stela-db/stela/client"
)

// A topicLength counts the events of the service's topic. It outlives the topic, and so tells whether a
// restored one is complete.
type topicLength struct {
	Topic  string `json:"topic"`
	ID     string `json:"id"`
	Events int64  `json:"events"`
	// Open says that an instance was running, and may have appended more.
	Open bool `json:"open,omitempty"`
}

func (s *session) ownEvents(offsets client.Offsets) int64 {
	return client.Offsets{s.definition.Topic: offsets[s.definition.Topic]}.Events()
}

func (s *session) foldedLength() topicLength {
	folded, _ := s.folded.current()
	return topicLength{s.definition.Topic, s.topicID(s.definition.Topic), s.ownEvents(folded), true}
}

// newLength returns an entry if the service's topic is longer than the log says.
func (s *session) newLength() []logEntry {
	length := s.foldedLength()
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	if length.Events <= s.shared.lengths[length.ID] {
		return nil
	}
	return []logEntry{{Length: &length}}
}

func (l *checkpointLog) newestLength() topicLength {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.length
}

// openLength tells the log that this instance may append, unless it knows. It waits only briefly, so that a
// service still starts and answers queries while the log refuses writes.
func (s *session) openLength(ctx context.Context) {
	length, logged := s.foldedLength(), s.shared.newestLength()
	if length.Topic == "" || logged.Open && logged.ID == length.ID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, publishPeriod)
	defer cancel()
	s.publishProgress(ctx, []logEntry{{Length: &length}})
}

// closeLength publishes the length after the session's last append. Any other instance opens it again.
func (s *session) closeLength(ctx context.Context) {
	length, shared := s.foldedLength(), s.definition.checkpointTopic()
	if length.Topic == "" || s.shared.denied.Load() || !s.ready.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), publishPeriod)
	defer cancel()
	ids, err := s.client.TopicIDs(ctx, length.Topic, shared)
	if err == nil && ids[length.Topic] == length.ID { // The last appends may not be folded.
		var end client.Offsets
		end, err = s.client.EndOffsets(ctx, length.Topic)
		length.Events = s.ownEvents(end)
	}
	if err == nil && ids[shared] == s.topicID(shared) {
		length.Open = false
		s.publishProgress(ctx, []logEntry{{Length: &length}})
	}
}

// checkOwnTopic fails if events of the service may have been deleted with their topic. It would otherwise decide on
// their inputs again, perhaps differently, although other services have acted on the first decisions.
func (s *session) checkOwnTopic(end client.Offsets) error {
	own, has := s.definition.Topic, s.ownEvents(end)
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	var ids []string
	if s.shared.length.Topic == own {
		ids = append(ids, s.shared.length.ID)
	}
	for _, c := range s.shared.checkpoints {
		ids = append(ids, c.TopicIDs[own])
	}
	for _, known := range ids {
		if known != s.topicID(own) && has < s.shared.lengths[known] {
			return fmt.Errorf("%s: topic %s was deleted with at least %d events, and now has %d: stop all instances, and run 'stela topic restore %[2]s --as %[2]s --from BACKUP'; "+
				"if that lacks events, restore the whole cluster; to start over, delete the topic %[5]s and reset all services that react to this one, which would take new decisions for repeats",
				s.definition.Name, own, s.shared.lengths[known], has, s.definition.checkpointTopic())
		}
	}
	last := s.shared.length
	if !last.Open || last.Topic != own || last.ID == s.topicID(own) {
		return nil
	}
	confirmation, err := json.Marshal(logEntry{Length: &topicLength{Topic: own, ID: last.ID, Events: has}})
	if err != nil {
		return err
	}
	return fmt.Errorf("%s: topic %s was deleted, and may have had more than its present %d events, because an instance still runs or did not stop cleanly: "+
		"restore the whole cluster, or, if the topic's backup is newer than the service's last event, confirm that with: echo 'length=%s' | stela produce %s -k =",
		s.definition.Name, own, has, confirmation, s.definition.checkpointTopic())
}
