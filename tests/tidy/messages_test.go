package tidy

import (
	"go/ast"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// quotedMessages matches a text block, which has one message in each line, or a first table cell that is code.
var quotedMessages = regexp.MustCompile("(?ms)^```text\n(.*?)^```|^\\| `([^`]+)` \\|")

// TestTroubleshootingMessages checks that the programs have the messages that docs/troubleshooting.md quotes,
// because readers search that page for what they see. An ellipsis stands for a part that varies.
func TestTroubleshootingMessages(t *testing.T) {
	quotes := quotedMessages.FindAllStringSubmatch(read(t, "docs/troubleshooting.md"), -1)
	if len(quotes) == 0 {
		t.Fatal("docs/troubleshooting.md quotes no messages")
	}
	literals := stringLiterals(t)
	for _, quote := range quotes {
		for _, part := range strings.FieldsFunc(quote[1]+quote[2], func(r rune) bool { return r == '…' || r == '\n' }) {
			if !strings.Contains(literals, part) {
				t.Errorf("docs/troubleshooting.md quotes %q, which no message contains", part)
			}
		}
	}
}

// stringLiterals returns the strings in all Go files except tests, with line breaks between them.
func stringLiterals(t *testing.T) string {
	t.Helper()
	var all []string
	for _, s := range parseAll(t) {
		if s.test {
			continue
		}
		for node := range ast.Preorder(s.file) {
			if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				text, err := strconv.Unquote(literal.Value)
				if err != nil {
					t.Fatalf("%s: %v", s.at(literal.Pos()), err)
				}
				all = append(all, text)
			}
		}
	}
	return strings.Join(all, "\n")
}
