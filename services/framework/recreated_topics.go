package framework

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
)

// ErrRestored says that a service's state is from before its cluster was restored from a backup, or
// recovered from the loss of its majority.
var ErrRestored = errors.New("the cluster was restored or recovered, and the local state may have events that the log has lost")

// errTopicRecreated ends a session, so that the next one deals with the new topic or partition at its start.
var errTopicRecreated = errors.New("a topic was deleted and created again, or has new partitions")

// awaitTopicIDs returns the ids of topics. It retries until all of them exist.
func (s *session) awaitTopicIDs(ctx context.Context, topics []string) (map[string]string, error) {
	for {
		// This call waits for the topics, and logs why.
		if _, err := s.awaitEndOffsets(ctx, topics, nil); err != nil {
			return nil, err
		}
		ids, err := s.client.TopicIDs(ctx, topics...)
		if err == nil && !slices.ContainsFunc(topics, func(topic string) bool { return ids[topic] == "" }) {
			for topic, id := range ids {
				if known, _ := s.topicIDs.LoadOrStore(topic, id); known != id {
					return nil, errTopicRecreated
				}
			}
			return ids, nil
		}
		if err := sleep(ctx, retryBackoff); err != nil {
			return nil, err
		}
	}
}

// topicID returns the id of a topic that the session reads, "" if it is not known yet.
func (s *session) topicID(topic string) string {
	known, _ := s.topicIDs.Load(topic)
	id, _ := known.(string)
	return id
}

// bindFoldedTopics ties the state to the ids of the folded topics and of the cluster. It does not
// discard the state of a deleted topic, because a wrong --brokers looks the same.
func (s *session) bindFoldedTopics(ctx context.Context) error {
	ids, err := s.awaitTopicIDs(ctx, s.definition.foldedTopics())
	if err != nil {
		return err
	}
	if s.clusterID, err = s.client.ClusterID(ctx); err != nil { // It came with the topics' ids.
		return err
	}
	tx := s.core.database.Begin()
	defer tx.Discard()
	for topic, id := range ids {
		if known := tx.FoldedTopicID(topic); known != "" && known != id && len(tx.Folded()[topic]) > 0 {
			return fmt.Errorf("%s: topic %s was deleted and created again, or the local state belongs to another cluster: delete %s to rebuild it",
				s.definition.Name, topic, s.place())
		}
		tx.SetFoldedTopicID(topic, id)
	}
	s.clusterID = s.client.MarkHistory(s.clusterID)
	if err := s.checkHistory(ctx, tx); err != nil {
		return err
	}
	s.client.AcceptHistory()
	tx.SetClusterID(s.clusterID)
	return tx.Commit()
}

// bindInputs ties the checkpoints to the ids of the input topics, and starts over in a topic that
// has a new id. It must run before any input is read.
func (s *session) bindInputs(ctx context.Context) error {
	ids, err := s.awaitTopicIDs(ctx, s.definition.Inputs)
	if err != nil {
		return err
	}
	tx := s.core.database.Begin()
	for topic, id := range ids {
		if known := tx.InputTopicID(topic); known != "" && known != id {
			s.logger.Warn("input topic was deleted and created again; reading it from its start", "service", s.definition.Name, "topic", topic)
			tx.ResetInput(topic)
		}
		tx.SetInputTopicID(topic, id)
	}
	return tx.Commit()
}

// hasRecreatedTopic reports whether a topic's id, or the cluster's, has changed during the session.
func (s *session) hasRecreatedTopic(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	// The monitor reports a log that does not respond.
	shared := s.definition.checkpointTopic()
	topics := slices.Concat(s.definition.foldedTopics(), s.definition.Inputs)
	if s.topicID(shared) != "" {
		topics = append(topics, shared)
	}
	ids, err := s.client.TopicIDs(ctx, topics...)
	if cluster, err := s.client.ClusterID(ctx); err == nil && s.client.MarkHistory(cluster) != s.clusterID {
		return true
	}
	if client.IsDenied(err) && s.topicID(shared) != "" {
		_, err := s.client.TopicIDs(ctx, shared)
		return client.IsDenied(err) // The next session keeps its checkpoints in its directory.
	}
	if err == nil && len(ids) > 0 && ids[shared] != s.topicID(shared) {
		return true // The next session creates the topic again if it is gone.
	}
	for topic, id := range ids {
		if known, found := s.topicIDs.Load(topic); found && known != id {
			return true
		}
	}
	return false
}
