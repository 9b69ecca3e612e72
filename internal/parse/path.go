package parse

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
)

var leadingVariable = regexp.MustCompile(`^(?:~|\$(\w+)|\$\{(\w+)\})(/|$)`)

// Path replaces ~ or $NAME at the start of a path. No shell does that for a file, for a quoted
// variable or after --flag=.
func Path(path string, getenv func(string) (string, bool)) (string, error) {
	found := leadingVariable.FindStringSubmatch(path)
	if found == nil && !strings.HasPrefix(path, "~") {
		return path, nil
	}
	// Expanding the path would leave the data in such a directory behind without a word.
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s exists below the working directory; write ./%[1]s to use it, or move it away", path)
	}
	if found == nil {
		return "", fmt.Errorf("%s names another user's home directory; write the full path", path)
	}
	name := cmp.Or(found[1], found[2], "HOME")
	value, _ := getenv(name)
	if value == "" {
		return "", fmt.Errorf("%s needs the variable %s, which is not set; write the full path", path, name)
	}
	return value + found[3] + path[len(found[0]):], nil
}

// NamesPath reports whether the word that a help text uses for a value, such as FILE, means a path.
func NamesPath(word string) bool {
	return slices.Contains([]string{"file", "directory", "location"}, strings.ToLower(strings.Trim(word, "[].")))
}
