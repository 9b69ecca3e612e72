package backups

import (
	"context"
	"fmt"
	"io"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/blob"
)

// ReportRetries returns a context in which a bucket that keeps failing prints the cause. It writes
// from the goroutines of the requests, so w must be safe for concurrent use, as standard error is.
func ReportRetries(ctx context.Context, w io.Writer) context.Context {
	return blob.WithRetryReport(ctx, func(err error) { fmt.Fprintln(w, command.Escape(err.Error())) })
}
