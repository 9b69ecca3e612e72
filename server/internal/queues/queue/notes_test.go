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
	expiring := &meta.TopicOptions{Delete: true, RetentionMs: time.Hour.Milliseconds()}
	endless := &meta.TopicOptions{Delete: true, RetentionMs: -1}
	for name, c := range map[string]struct {
		delay time.Duration
		topic *meta.TopicOptions
		want  error
	}{
		"within retention":  {time.Hour, expiring, nil},
		"beyond retention":  {2 * time.Hour, expiring, apierr.ErrInvalidRequest},
		"without retention": {2 * time.Hour, endless, nil},
		"in a century":      {100 * 365 * 24 * time.Hour, endless, apierr.ErrInvalidRequest},
	} {
		if err := checkNote(&delivery.Note{Delay: c.delay}, c.topic); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
