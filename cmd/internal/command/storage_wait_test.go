package command

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
)

func TestStorageWaitNamesOnlyRealCauses(t *testing.T) {
	var out strings.Builder
	logger := slog.New(&StorageWait{Out: &out})
	for _, err := range []error{apierr.ErrNotLeader, apierr.ErrLoading, apierr.ErrLoading, fmt.Errorf("read: %w", apierr.ErrStorage)} {
		logger.Debug("a request is retried", "error", err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "is loading") || !strings.Contains(lines[1], "cannot use") {
		t.Errorf("got %q, want one note for the download and one for the failure", lines)
	}
}
