package crossing

import (
	"context"
	"errors"
	"time"

	"github.com/stela-db/stela/client"
)

// newExport keeps a copy up to date by importing each new export into it.
func newExport(p *topic) holder {
	return reader(func(ctx context.Context, newest string) (string, error) {
		file, target, note := p.path(p.name+newest+".jsonl"), "copy-"+p.name, ""
		if _, err := p.stela("topic", "export", p.name, file); err != nil {
			return "", err
		}
		_, err := p.stela("topic", "import", target, file)
		if mentions(err, "--append") {
			note = " with --append"
			_, err = p.stela("topic", "import", target, file, "--append")
		}
		if mentions(err, "eventstore.enable=false") {
			return "refused", nil
		}
		text, readErr := p.copied(ctx, target)
		return digitsIn(text) + note, errors.Join(err, readErr)
	})
}

// newBackup restores the topic from the last backup before the change.
func newBackup(p *topic) holder {
	return holder{report: func(ctx context.Context) (string, error) {
		if _, err := p.stela("topic", "restore", p.name, "--from", p.path("backups"), "--at", p.backedUp[1].Format(time.RFC3339Nano)); err != nil {
			return "", err
		}
		text, err := p.copied(ctx, p.name+"-restored")
		return digitsIn(text), err
	}}
}

// copied returns the contents of a copy of the topic. An import only starts the erasures that it repeats, and
// Kafka's consumers get the erased events until those are done.
func (p *topic) copied(ctx context.Context, name string) (string, error) {
	if p == p.events && p.story.name == "erasure" {
		if err := p.client().Stream(name, "a").AwaitErasure(ctx, nil); err != nil && !errors.Is(err, client.ErrNoErasure) {
			return "", err
		}
	}
	return p.contents(name)
}
