package tidy

import (
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// oldestInWorkflows maps the text before a version in .github to the lowest version that works there.
var oldestInWorkflows = map[string]int{
	"runs-on: ubuntu-": 24, // GitHub retires 22.04, which also lacks the package kcat.
	"java-version: ":   25, // The clients need these.
	"node-version: ":   26,

	// Earlier versions of the actions need Node.js 20, which GitHub's runners have dropped.
	"actions/checkout@v":           5,
	"actions/setup-go@v":           6,
	"actions/setup-java@v":         5,
	"actions/setup-node@v":         5,
	"actions/upload-artifact@v":    6,
	"mamba-org/setup-micromamba@v": 3,
}

// TestWorkflows checks what would otherwise show only on GitHub, or only in a release's programs.
func TestWorkflows(t *testing.T) {
	var all strings.Builder
	files, _ := fs.Glob(os.DirFS(root), ".github/workflows/*") // The pattern is valid.
	for _, file := range append(files, ".github/actions/setup/action.yml") {
		all.WriteString(regexp.MustCompile(`#.*`).ReplaceAllString(read(t, file), ""))
	}
	text := all.String()
	for prefix, oldest := range oldestInWorkflows {
		uses := regexp.MustCompile(regexp.QuoteMeta(prefix)+`(\d*)`).FindAllStringSubmatch(text, -1)
		if len(uses) == 0 {
			t.Errorf("the workflows lack %q", prefix)
		}
		for _, use := range uses {
			if version, _ := strconv.Atoi(use[1]); version < oldest {
				t.Errorf("the workflows have %q, but need at least version %d", use[0], oldest)
			}
		}
	}

	language := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindStringSubmatch(read(t, "go.mod"))[1]
	for want, why := range map[string]string{
		"go-version: '" + language + "'":          "releases need the newest patch of go.mod's Go",
		"check-latest: true":                      "the runner's own Go may lack security fixes",
		"apparmor_restrict_unprivileged_userns=0": "tests need user namespaces",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the workflows lack %q: %s", want, why)
		}
	}

	makefile := read(t, "Makefile")
	for _, targets := range regexp.MustCompile(`run: make ([a-z-]+)|target: \[(.*)\]`).FindAllStringSubmatch(text, -1) {
		for target := range strings.SplitSeq(targets[1]+targets[2], ", ") {
			if !strings.Contains(makefile, "\n"+target+":") {
				t.Errorf("the workflows run 'make %s', which does not exist", target)
			}
		}
	}
}
