package command

import (
	"io"
	"log/slog"

	"github.com/stela-db/stela/internal/commandline"
)

// NewLogger returns a logger for the values of --log-level and --log-format. A wrong value is an
// error in the command line.
func NewLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	logger, err := commandline.NewLogger(w, level, format)
	return logger, Usage(err)
}
