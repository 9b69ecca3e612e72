package framework

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// ErrRestored says that a service's state is from before its cluster was restored from a backup, or
// recovered from the loss of its majority.
var ErrRestored = errors.New("the cluster was restored or recovered, and the local state may have events that the log has lost")

// awaitIDs returns the ids of topics. It retries until all of them exist.
func (v *topicView) awaitIDs(ctx context.Context, topics []string) (map[string]string, error) {
	// The check of the release may have asked for a topic just before it was created. This request makes
	// the client forget that it was missing, which would cost a pause. The loop reports any error.
	_, _ = v.client.TopicIDs(ctx, topics...)
	for {
		// This call waits for the topics, and logs why.
		if _, err := v.awaitEndOffsets(ctx, topics, nil); err != nil {
			return nil, err
		}
		ids, err := v.client.TopicIDs(ctx, topics...)
		if err == nil && !slices.ContainsFunc(topics, func(topic string) bool { return ids[topic] == "" }) {
			for topic, id := range ids {
				if known, _ := v.ids.LoadOrStore(topic, id); known != id {
					return nil, recreated(topic)
				}
			}
			return ids, nil
		}
		if sleep.For(ctx, retryBackoff) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// id returns the id of a topic that the session reads, "" if it is not known yet.
func (v *topicView) id(topic string) string {
	known, _ := v.ids.Load(topic)
	id, _ := known.(string)
	return id
}

// bindFolded ties the state to the ids of the folded topics and of the cluster. It does not
// discard the state of a deleted topic, because a wrong --brokers looks the same.
func (v *topicView) bindFolded(ctx context.Context, place string) error {
	v.place = place
	ids, err := v.awaitIDs(ctx, v.definition.foldedTopics())
	if err != nil {
		return err
	}
	if v.clusterID, err = v.client.ClusterID(ctx); err != nil { // It came with the topics' ids.
		return err
	}
	tx := v.core.database.Begin()
	defer tx.Discard()
	for topic, id := range ids {
		if known := tx.FoldedTopicID(topic); known != "" && known != id && len(tx.Folded()[topic]) > 0 {
			return fmt.Errorf("%s: topic %s was deleted and created again, or the local state belongs to another cluster: delete %s to rebuild it",
				v.definition.Name, topic, v.place)
		}
		tx.SetFoldedTopicID(topic, id)
	}
	v.clusterID = v.client.MarkHistory(v.clusterID)
	if err := v.checkHistory(ctx, tx); err != nil {
		return err
	}
	v.client.AcceptHistory()
	tx.SetClusterID(v.clusterID)
	return tx.Commit()
}

// bindInputs ties the checkpoints to the ids of the input topics, and starts over in a topic that
// has a new id. It must run before any input is read.
func (v *topicView) bindInputs(ctx context.Context) error {
	if err := v.findInputs(ctx); err != nil || len(v.inputs()) == 0 {
		return err
	}
	ids, err := v.awaitIDs(ctx, v.inputs())
	if err != nil {
		return err
	}
	tx := v.core.database.Begin()
	for topic, id := range ids {
		if known := tx.InputTopicID(topic); known != "" && known != id {
			v.logger.Warn("input topic was deleted and created again; reading it from its start", "service", v.definition.Name, "topic", topic)
			tx.ResetInput(topic)
		}
		tx.SetInputTopicID(topic, id)
	}
	return tx.Commit()
}

func recreated(topic string) error { return restart("topic " + topic + " was deleted or replaced") }

// checkIDs returns a restart if a topic's id, or the cluster's, has changed during the session.
func (v *topicView) checkIDs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	// The monitor reports a log that does not respond.
	shared := v.definition.checkpointTopic()
	topics := slices.Concat(v.definition.foldedTopics(), v.definition.Inputs)
	if v.id(shared) != "" {
		topics = append(topics, shared)
	}
	ids, err := v.client.TopicIDs(ctx, topics...)
	if cluster, err := v.client.ClusterID(ctx); err == nil && v.client.MarkHistory(cluster) != v.clusterID {
		return restart("the cluster was restored, recovered or replaced")
	}
	if client.IsDenied(err) && v.id(shared) != "" {
		if _, err := v.client.TopicIDs(ctx, shared); client.IsDenied(err) { // The next session keeps its checkpoints in its directory.
			return restart("access to topic " + shared + " was revoked")
		}
	}
	if err == nil && len(ids) > 0 && ids[shared] != v.id(shared) {
		return recreated(shared) // The next session creates the topic again if it is gone.
	}
	for topic, id := range ids {
		if known, found := v.ids.Load(topic); found && known != id {
			return recreated(topic)
		}
	}
	for _, topic := range v.definition.Inputs { // The next session goes on without an input topic that was deleted.
		if err == nil && ids[topic] == "" && v.id(topic) != "" && !slices.Contains(v.definition.foldedTopics(), topic) {
			return recreated(topic)
		}
	}
	return nil
}
