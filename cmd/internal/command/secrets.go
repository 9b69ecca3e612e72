package command

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/private"
)

// WarnAboutSecrets warns about each password, token or key file that a command's flags name and
// that other users have access to. A command with a log gets the warnings in the log's format.
func WarnAboutSecrets(cmd *cobra.Command, w io.Writer) {
	value := func(name string) string {
		if flag := cmd.Flag(name); flag != nil {
			return flag.Value.String()
		}
		return ""
	}
	files := []string{value("password-file"), value("token-file")}
	logger, err := NewLogger(w, value("log-level"), value("log-format"))
	hasLog := err == nil
	if folder := value("certs"); folder != "" && !hasLog { // A server checks its own certificates.
		files = append(files, certs.KeyFiles(folder)...)
	}
	for _, file := range files {
		if !hasLog {
			WarnAboutSecret(w, file)
		} else if private.IsExposed(file) {
			logger.Warn(private.SecretWarning, "file", file)
		}
	}
}

// WarnAboutSecret prints a warning if other users have access to a file with a secret.
func WarnAboutSecret(w io.Writer, file string) {
	if private.IsExposed(file) {
		fmt.Fprintf(w, "warning: %s %q\n", private.SecretWarning, file)
	}
}
