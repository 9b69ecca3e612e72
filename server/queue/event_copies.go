package queue

import (
	"slices"
	"strings"

	"github.com/stela-db/stela/server/meta"
)

// NoteCopiesOfEvents makes a client's own request for copies include the events, if the queue has an
// event store. It must precede the defaults, because copies that the node turns on never include events.
func (d *Declaration) NoteCopiesOfEvents(view *meta.View) {
	asks := d.Configs[meta.KeyDeadLetterCopy] != nil && strings.EqualFold(d.Value(meta.KeyDeadLetterCopy), "true")
	hasEvents := slices.ContainsFunc(slices.Concat(d.Topics, view.TopicsOf(d.Before)), func(t *meta.Topic) bool { return t.Options.EventStore })
	if asks && hasEvents && d.isOpen(meta.KeyCopyErasable) && view.Supports(meta.SelectiveCopies) {
		d.Configs[meta.KeyCopyErasable] = new("true")
	}
}
