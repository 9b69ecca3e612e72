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
	present := topicLength{s.definition.Topic, s.topicID(s.definition.Topic), s.ownEvents(end)}
	unconfirmed, err := s.shared.compareTopic(present, s.definition.checkpointTopic())
	if unconfirmed {
		err = fmt.Errorf("topic %s was deleted and created again, and its %d events may lack the last ones: if it is from a backup point after "+
			"the service's last event, run this program's command 'confirm-restore --topic %[1]s'; otherwise restore the whole cluster",
			present.Topic, present.Events)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.definition.Name, err)
	}
	return nil
}

// compareTopic fails if the service's topic has replaced a longer one. It reports any other replacement
// as unconfirmed, until the log has the new topic's length.
func (l *checkpointLog) compareTopic(present topicLength, checkpointTopic string) (unconfirmed bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var ids []string
	if l.length.Topic == present.Topic {
		ids = append(ids, l.length.ID)
	}
	for _, c := range l.checkpoints {
		ids = append(ids, c.TopicIDs[present.Topic])
	}
	for _, known := range ids {
		if known != present.ID && present.Events < l.lengths[known] {
			return false, fmt.Errorf("topic %s was deleted with at least %d events, and now has %d: stop all instances, and run 'stela topic restore %[1]s --as %[1]s --from BACKUP'; "+
				"if that lacks events, restore the whole cluster; to start over, delete the topic %[4]s and reset all services that react to this one, which would take new decisions for repeats",
				present.Topic, l.lengths[known], present.Events, checkpointTopic)
		}
	}
	replaced := slices.ContainsFunc(ids, func(known string) bool { return known != "" && known != present.ID })
	return replaced && l.length.ID != present.ID, nil
}

// ConfirmRestore lets a service start on its own topic after that was deleted and restored, and returns
// the number of its events. The caller vouches that the backup's point is after the service's last event.
// It fails if the checkpoints prove otherwise, and changes nothing if the service needs no confirmation.
func ConfirmRestore(ctx context.Context, log *client.Client, d Definition) (events int64, err error) {
	shared := newCheckpointLog()
	if err := shared.load(ctx, log, d.checkpointTopic()); err != nil {
		return 0, err
	}
	if own := shared.length.Topic; own != "" && own != d.Topic {
		return 0, fmt.Errorf("%s appends to topic %s, not to %s", d.Name, own, d.Topic)
	}
	ids, err := log.TopicIDs(ctx, d.Topic)
	if err != nil {
		return 0, err
	}
	if ids[d.Topic] == "" {
		return 0, fmt.Errorf("topic %s does not exist: run 'stela topic restore %[1]s --as %[1]s --from BACKUP' first", d.Topic)
	}
	end, err := log.EndOffsets(ctx, d.Topic)
	if err != nil {
		return 0, err
	}
	entry := logEntry{Length: &topicLength{d.Topic, ids[d.Topic], end.Events()}}
	if unconfirmed, err := shared.compareTopic(*entry.Length, d.checkpointTopic()); !unconfirmed {
		return end.Events(), err
	}
	value, err := json.Marshal(entry)
	if err != nil {
		return 0, err
	}
	producer, err := log.Producer(client.ProducerConfig{})
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	return end.Events(), producer.Produce(ctx, &client.Record{Topic: d.checkpointTopic(), Key: entry.key(), Value: value})
}
