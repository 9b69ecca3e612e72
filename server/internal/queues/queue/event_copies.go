package queue

import (
	"slices"
	"strings"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// NoteCopiesOfEvents completes a client's own request for copies, if the queue has an event store: that takes
// two configs, and either one asks for both. It must precede the defaults, because copies that the node turns
// on never include events.
func (d *Declaration) NoteCopiesOfEvents(view *meta.View) {
	hasEvents := slices.ContainsFunc(slices.Concat(d.Topics, view.TopicsOf(d.Before)), func(t *meta.Topic) bool { return t.Options.EventStore })
	if !hasEvents {
		return
	}
	asks := func(name string) bool { return d.Configs[name] != nil && strings.EqualFold(d.Value(name), "true") }
	switch {
	case asks(meta.KeyDeadLetterCopy) && d.isOpen(meta.KeyCopyErasable):
		d.Configs[meta.KeyCopyErasable] = new("true")
	case asks(meta.KeyCopyErasable) && d.isOpen(meta.KeyDeadLetterCopy):
		d.Configs[meta.KeyDeadLetterCopy] = new("true")
	}
}
