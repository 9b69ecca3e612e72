package cleaner

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
)

func TestDeletingATopicDuringARoundIsNoError(t *testing.T) {
	var logged strings.Builder
	c := &Compactor{ctx: t.Context(), config: CompactorConfig{Logger: slog.New(slog.NewTextHandler(&logged, nil))}}
	c.logError("cannot look for small batches", 7, fmt.Errorf("partition 7 was deleted: %w", apierr.ErrUnknownTopicOrPartition))
	if logged.Len() > 0 {
		t.Errorf("logged %s", &logged)
	}
	if c.logError("cannot look for small batches", 7, errors.New("bad sector")); !strings.Contains(logged.String(), "bad sector") {
		t.Errorf("after a real error, the log is %q", &logged)
	}
}
