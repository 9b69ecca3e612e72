package commandline

import (
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/private"
)

// ReadSecret returns the first line of a file with a password or token. No flag takes a secret
// itself, because process listings show flags.
func ReadSecret(file string) (string, error) {
	text, err := charset.ReadFile(file)
	if err != nil {
		return "", err
	}
	line, _, _ := strings.Cut(string(text), "\n")
	if line == "" {
		return "", fmt.Errorf("%s has nothing in its first line", file)
	}
	return line, nil
}

// WarnAboutSecret warns if other users have access to a file with a secret. The warning goes to the
// logger, or to w if the logger is nil.
func WarnAboutSecret(w io.Writer, logger *slog.Logger, file string) {
	switch {
	case !private.IsExposed(file):
	case logger != nil:
		logger.Warn(private.SecretWarning, "file", file)
	default:
		fmt.Fprintf(w, "warning: %s %q\n", private.SecretWarning, file)
	}
}
