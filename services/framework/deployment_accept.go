package framework

// AcceptParkedStreams lets a release start although it cannot fold the stored events of up to so many streams. It parks
// those streams, which get 503 until a release can fold their events or an operator drops them.
func (c *Entity[S]) AcceptParkedStreams(count int) { c.acceptsParked = checkStreamCount(count) }

// AcceptParkedStreams is like Entity.AcceptParkedStreams. The number applies to each topic.
func (m *ReadModel[S]) AcceptParkedStreams(count int) { m.acceptsParked = checkStreamCount(count) }

func checkStreamCount(count int) int64 {
	if count < 0 {
		mistake("AcceptParkedStreams takes a number of streams, not %d", count)
	}
	return int64(count)
}

// AcceptRetention lets the read model project a topic that has a retention or is compacted. Once a record has expired,
// only the instances that have kept their directories can start, and the type of the rows cannot change. For a
// compacted topic, each row must depend only on the newest record of a key.
func (m *ReadModel[S]) AcceptRetention(topic string) {
	if m.sources[topic] == nil {
		mistake("AcceptRetention comes after a Project for topic %s", topic)
	}
	m.acceptedRetention = append(m.acceptedRetention, topic)
}
