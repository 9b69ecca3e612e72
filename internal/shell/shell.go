// Package shell formats the commands that error messages suggest.
package shell

import (
	"regexp"
	"strings"
)

var plainArgument = regexp.MustCompile(`^[\w.@=,:/-]+$`)

// Argument quotes text for a shell if it needs that. It uses no single quotes, because messages put those around a command.
func Argument(text string) string {
	if plainArgument.MatchString(text) {
		return text
	}
	// An interactive shell expands "!" inside double quotes, and keeps a backslash before it.
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`", "!", `"\!"`).Replace(text) + `"`
}
