package queue

import (
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

func TestWhichNotesAreInvalid(t *testing.T) {
	topic := &meta.TopicOptions{Delete: true, RetentionMs: time.Hour.Milliseconds()}
	for name, c := range map[string]struct {
		note  delivery.Note
		holds bool
		want  error
	}{
		"beyond retention":      {note: delivery.Note{Delay: 2 * time.Hour}, want: apierr.ErrInvalidRequest},
		"beyond held retention": {note: delivery.Note{Delay: 2 * time.Hour}, holds: true},
		"in a century":          {note: delivery.Note{Delay: 100 * 365 * 24 * time.Hour}, holds: true, want: apierr.ErrInvalidRequest},
	} {
		if err := checkNote(&c.note, &meta.GroupOptions{HoldsRetention: c.holds}, topic); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
