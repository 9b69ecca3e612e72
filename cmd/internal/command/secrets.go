package command

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/commandline"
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
	files = append(files, value("schema-registry-password-file"), value("schema-registry-token-file"), value("schema-registry-key-file"))
	// The logger is nil for a command without these flags.
	logger, _ := NewLogger(w, value("log-level"), value("log-format"))
	if folder := value("certs"); folder != "" && logger == nil { // A server checks its own certificates.
		files = append(files, certs.KeyFiles(folder)...)
	}
	for _, file := range files {
		commandline.WarnAboutSecret(w, logger, file)
	}
}
