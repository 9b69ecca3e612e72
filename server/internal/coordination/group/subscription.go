package group

import (
	"encoding/binary"
)

// consumerProtocol is the protocol type of Kafka's consumers. The metadata of other types is opaque.
const consumerProtocol = "consumer"

// A subscription is the topics that the members of a group consume.
type subscription struct {
	topics  map[string]bool
	unknown bool // the metadata of a member could not be parsed
}

// has reports whether the group consumes, or may consume, the topic.
func (s *subscription) has(topic string) bool { return s.unknown || s.topics[topic] }

// subscription returns the topics from the members' metadata for the chosen protocol.
func (g *activeGroup) subscription() subscription {
	if g.protocolType != consumerProtocol || len(g.members) == 0 {
		return subscription{}
	}
	s := subscription{topics: map[string]bool{}}
	for _, m := range g.members {
		topics, ok := parseSubscription(m.metadata(g.protocol))
		if g.protocol == "" || !ok {
			return subscription{unknown: true}
		}
		for _, topic := range topics {
			s.topics[topic] = true
		}
	}
	return s
}

// parseSubscription reads the topics of a consumer's metadata: version i16, then an array of strings, with
// lengths of i32 and i16. Later versions start in the same way.
func parseSubscription(b []byte) (topics []string, ok bool) {
	d := consumerDecoder{input: b}
	d.int16()
	if len(d.input) < 4 || int32(binary.BigEndian.Uint32(d.input)) < 0 {
		return nil, false
	}
	for range d.count(2) {
		topics = append(topics, string(d.next(int(d.int16()))))
	}
	return topics, !d.failed
}
