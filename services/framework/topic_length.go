package framework

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
)

// A topicLength counts the events of the service's topic. It outlives the topic, and so shows that a
// restored one is too short. It is only a lower bound, because it is published after the events.
type topicLength struct {
	Topic  string `json:"topic"`
	ID     string `json:"id"`
	Events int64  `json:"events"`
}

func (s *session) ownEvents(offsets client.Offsets) int64 {
	return client.Offsets{s.definition.Topic: offsets[s.definition.Topic]}.Events()
}

// newLength returns an entry if the log has no length of the service's topic, or a shorter one.
func (s *session) newLength() []logEntry {
	folded, _ := s.folded.current()
	length := topicLength{s.definition.Topic, s.topicID(s.definition.Topic), s.ownEvents(folded)}
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	if length.Topic == s.shared.length.Topic && length.Events <= s.shared.lengths[length.ID] {
		return nil
	}
	return []logEntry{{Length: &length}}
}

// announceTopic names the service's topic in the log before its first event. It waits only briefly, so that
// a service still starts and answers queries while the log refuses writes.
func (s *session) announceTopic(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, publishPeriod)
	defer cancel()
	s.publishProgress(ctx, nil)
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
	replaced := slices.ContainsFunc(ids, func(known string) bool { return known != "" && known != s.topicID(own) })
	if !replaced || s.shared.length.ID == s.topicID(own) {
		return nil
	}
	confirmation, err := json.Marshal(logEntry{Length: &topicLength{own, s.topicID(own), has}})
	if err != nil {
		return err
	}
	return fmt.Errorf("%s: topic %s was deleted and created again, and its %d events may lack the last ones: if it is from a backup point after "+
		"the service's last event, confirm that with: echo 'length=%s' | stela produce %s -k = ; otherwise restore the whole cluster",
		s.definition.Name, own, has, confirmation, s.definition.checkpointTopic())
}
