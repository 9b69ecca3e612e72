package backups

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/blob"
)

// ReportRetries returns a context in which a bucket that keeps failing prints the cause.
func ReportRetries(ctx context.Context, w io.Writer) context.Context {
	return blob.WithRetryReport(ctx, func(err error) {
		printing.Lock()
		defer printing.Unlock()
		fmt.Fprintln(w, command.Escape(err.Error()))
	})
}

// printing lets the reports and a Progress, which run in different goroutines, share a writer.
var printing sync.Mutex
