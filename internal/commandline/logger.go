package commandline

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
)

// NewLogger returns a logger for the values of --log-level and --log-format.
func NewLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var minLevel slog.Level
	if err := minLevel.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("--log-level is %q; use debug, info, warn or error", level)
	}
	options := &slog.HandlerOptions{Level: minLevel}
	switch strings.ToLower(format) {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(JSONWriter(w), options)), nil
	}
	return nil, fmt.Errorf("--log-format is %q; use text or json", format)
}
