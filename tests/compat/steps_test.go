package compat

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/version"
)

// requireUpgradeSteps fails unless the upgrade steps to this version mention each name that no longer works
// as it did. The map has the reason for each name.
func requireUpgradeSteps(t *testing.T, broken map[string]string) {
	t.Helper()
	page := strings.Join(readLines(t, "../../docs/upgrading.md"), "\n")
	_, steps, found := strings.Cut(page, " to "+version.Number+"\n")
	if !found {
		t.Fatalf("docs/upgrading.md has no steps to %s", version.Number)
	}
	steps, _, _ = strings.Cut(steps, "\n## ")
	for _, name := range withoutSteps(broken, steps) {
		t.Errorf("%s: %s. If users gain from that, give docs/upgrading.md a step that mentions `%s`", name, broken[name], spelling(name))
	}
}

// withoutSteps returns the broken names that no code span of the steps mentions. The step for a command,
// a package or a type also covers its parts.
func withoutSteps(broken map[string]string, steps string) []string {
	spans := strings.Join(regexp.MustCompile("`[^`\n]+`").FindAllString(steps, -1), "")
	return slices.DeleteFunc(slices.Sorted(maps.Keys(broken)), func(name string) bool {
		mention := regexp.MustCompile("[` ]" + regexp.QuoteMeta(spelling(name)) + "[` =(]")
		return broken[owner(name)] != "" || mention.MatchString(spans)
	})
}

// spelling returns a name of testdata/names.txt as the manual writes it.
func spelling(name string) string {
	switch kind, rest, _ := strings.Cut(name, " "); kind {
	case "command":
		return rest
	case "go":
		return path.Base(rest)
	case "service-flag":
		return "--" + rest
	}
	return name[strings.LastIndex(name, " ")+1:]
}

// owner returns the name of the command, package or type that a name is a part of, or "".
func owner(name string) string {
	kind, rest, _ := strings.Cut(name, " ")
	switch dot := strings.LastIndex(rest, "."); {
	case kind == "command" || kind == "flag":
		return "command " + rest[:max(0, strings.LastIndex(rest, " "))]
	case kind == "go" && strings.Count(rest, ".") == 1:
		return "package " + rest[:dot]
	case dot >= 0 && (kind == "go" || kind == "python" || kind == "java"):
		return kind + " " + rest[:dot]
	}
	return ""
}

func TestRemovalsNeedSteps(t *testing.T) {
	const steps = "```sh\nstela older\n```\nReplace `stela old` and `--keep=all`, `web.Dial(address)` and `stela_orders_total`, and not --force."
	for name, hasStep := range map[string]bool{
		"command stela old":            true,
		"flag stela old --quiet":       true,
		"flag stela new --keep":        true,
		"go services/web.Dial":         true,
		"go services/web.Dial.Network": true,
		"metric stela_orders_total":    true,
		"command stela older":          false,
		"flag stela new --force":       false,
		"flag stela new --kee":         false,
		"go services/web.DialTLS":      false,
		"metric orders_total":          false,
	} {
		broken := map[string]string{name: "gone", "command stela old": "gone", "go services/web.Dial": "gone"}
		if missing := withoutSteps(broken, steps); (len(missing) == 0) != hasStep {
			t.Errorf("%s: the names without a step are %q", name, missing)
		}
	}
}
