package clients

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// The pages whose settings and commands TestMigration uses.
const migrationPage, returnPage = "../../docs/migrating.md", "../../docs/moving-back.md"

var codeBlock = regexp.MustCompile("(?ms)^ *```[a-z]*\n(.*?)^ *```$")

// A manual is a page of the documentation, with the test's addresses in place of its examples.
type manual struct {
	text  string
	env   []string // for its commands
	input string   // for its commands that ask for a password
}

// readManual reads a page. The replacements are pairs of an example and the test's value for it.
func readManual(t *testing.T, page string, replacements ...string) *manual {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	m := &manual{text: strings.NewReplacer(replacements...).Replace(string(text))}
	if left := regexp.MustCompile(`\S+:909\d\b`).FindString(m.text); left != "" {
		t.Fatalf("%s has the address %s, which the test does not replace with its own", page, left)
	}
	return m
}

// block returns the only code block that contains a text.
func (m *manual) block(t *testing.T, containing string) string {
	t.Helper()
	var found []string
	for _, match := range codeBlock.FindAllStringSubmatch(m.text, -1) {
		if strings.Contains(match[1], containing) {
			found = append(found, match[1])
		}
	}
	if len(found) != 1 {
		t.Fatalf("%d code blocks contain %q, want 1", len(found), containing)
	}
	return found[0]
}

// run runs the commands of the block that contains a text, and returns their output.
func (m *manual) run(t *testing.T, containing string) string {
	t.Helper()
	return command(t, m.env, m.input, "bash", "-ec", m.block(t, containing))
}

// number returns the number that the group of a regular expression finds in the page.
func (m *manual) number(t *testing.T, pattern string) int {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(m.text)
	if match == nil {
		t.Fatalf("the page does not say %q", pattern)
	}
	n, err := strconv.Atoi(match[1])
	if err != nil {
		t.Fatal(err)
	}
	return n
}
