package deploy

import (
	"fmt"
	"slices"
)

// A Retention says whether a topic keeps all its records.
type Retention int

// These are the values of a Retention.
const (
	Unlimited Retention = iota
	Limited
	Compacted
	Hidden    // the service may read the topic, but not its configs
	Undecided // the topic does not exist yet, or the service may not see it
)

// ProjectedTopics returns the topics that each instance of a read model folds into rows of its own.
func (c Component) ProjectedTopics() (topics []string) {
	if c.Release.Topic != "" || c.IsExternal {
		return nil
	}
	for _, r := range c.Release.Reads {
		topics = append(topics, r.Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// CheckRetention rejects a read model that begins to project a topic which loses records. It would work until the first
// record is gone. From then on, an instance with an empty directory could not start, or would have other rows.
func (c Component) CheckRetention(topics map[string]Retention) (findings Findings) {
	for _, topic := range names(topics) {
		isAccepted := slices.Contains(c.AcceptedRetention, topic) || c.hasRead(topic) || len(c.Past) > 0 && c.latest().partial
		var text, remedy string
		switch retention := topics[topic]; {
		case retention == Limited:
			text, remedy = "topic %s has a retention, so no new instance can start once a record has expired", "set the topic's retention.ms and retention.bytes to -1"
		case retention == Compacted:
			text, remedy = "topic %s is compacted, so a new instance may get only the newest record of each key", "project a topic that keeps all its records"
		case retention == Hidden && !isAccepted:
			text, remedy = "the service may not see whether topic %s keeps all its records, which each new instance needs", "allow its user DescribeConfigs on the topic"
		default:
			continue
		}
		f := Finding{Text: fmt.Sprintf(text, topic)}
		if !isAccepted {
			f.Verdict, f.Remedy = Rejected, fmt.Sprintf("%s, or add m.AcceptRetention(%q)", remedy, topic)
		}
		findings = append(findings, f)
	}
	return findings
}
