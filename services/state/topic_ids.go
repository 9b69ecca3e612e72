package state

// ClusterID returns the id of the cluster that the checkpoints belong to, "" if unknown.
func (t *Tx) ClusterID() string {
	id, _ := t.get([]byte{spaceCluster})
	return string(id)
}

// SetClusterID stores the id of the cluster.
func (t *Tx) SetClusterID(id string) { t.set([]byte{spaceCluster}, []byte(id)) }

// FoldedTopicID returns the id of the topic that the folded checkpoints belong to, "" if unknown.
func (t *Tx) FoldedTopicID(topic string) string {
	id, _ := t.get(appendPart([]byte{spaceFoldedTopic}, topic))
	return string(id)
}

// SetFoldedTopicID stores the id of a folded topic.
func (t *Tx) SetFoldedTopicID(topic, id string) {
	t.set(appendPart([]byte{spaceFoldedTopic}, topic), []byte(id))
}

// InputTopicID returns the id of the topic that the input checkpoints belong to, "" if unknown.
func (t *Tx) InputTopicID(topic string) string {
	id, _ := t.get(appendPart([]byte{spaceInputTopic}, topic))
	return string(id)
}

// SetInputTopicID stores the id of an input topic.
func (t *Tx) SetInputTopicID(topic, id string) {
	t.set(appendPart([]byte{spaceInputTopic}, topic), []byte(id))
}

// ResetInput removes the checkpoints of an input topic, and its rejected and foreign records.
// Parked inputs stay, because they can still be decided on.
func (t *Tx) ResetInput(topic string) {
	for _, space := range []byte{spaceInput, spaceRejected, spaceForeignInputs} {
		prefix := appendPart([]byte{space}, topic)
		for key := range t.scan(prefix, prefixEnd(prefix)) {
			t.delete(key)
		}
	}
}
