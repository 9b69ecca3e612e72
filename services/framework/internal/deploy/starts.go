package deploy

import "fmt"

// An Unstarted reaction is new, has no StartAt, and reads a topic that has events or may have some.
type Unstarted struct {
	// Input has the type "" for the reaction to foreign records, as StartAt does.
	Input
	IsForeign bool
	// IsHidden says that the program may not count the topic's events.
	IsHidden bool
}

// compareStarts rejects a new reaction that does not say whether it gets its topic's past events. Nothing in the log
// shows whether those are a history or a backlog, nor what the reaction's own events cause elsewhere.
func (c *comparison) compareStarts(p Program) {
	for _, r := range c.Unstarted {
		_, isInside := writerOf(p.Components, r.Topic)
		if isInside && c.knowsPreviousRelease() && c.latest().readsTopic(r.Topic) {
			continue // It begins with the release that may add its event type, where the entity is in that topic.
		}
		inputs, evidence := r.Input.String(), "the topic has past events"
		if r.IsForeign {
			inputs = "the foreign records of topic " + r.Topic
		}
		if r.IsHidden {
			evidence = "the service's user may not check the topic for past events"
		}
		line := fmt.Sprintf("c.StartAt(%q, %q, ", r.Topic, r.Type)
		c.reject(fmt.Sprintf("the new reaction to %s does not say where it starts, and %s", inputs, evidence),
			"add "+line+"time.Now()) to skip them, or "+line+"time.Time{}) to decide on them")
	}
}
