package broker

import (
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// PlaceInStream returns the version of the event at an offset and where its stream begins, as this node
// has applied them.
func (p *Partition) PlaceInStream(key []byte, offset record.Offset) (version int64, start layout.StreamStart, err error) {
	topic := appliedTopic{p.state.shard.broker, p.topic}
	if version, err = subscription.VersionAt(topic, p.number, key, offset); err != nil {
		return 0, start, err
	}
	err = topic.read(p.number, func(state *partitionState) (err error) {
		start, err = state.streamStart(key)
		return err
	})
	return version, start, err
}
