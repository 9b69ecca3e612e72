package examples_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

var goBlock = regexp.MustCompile("(?ms)^```go\n(.*?)^```")

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// codeLines returns the lines that are not blank, without their indentation.
func codeLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// TestTutorial checks that the tutorial's Go blocks, in their order, are the whole service and then
// its tests, so that a reader who copies them gets the files of the example.
func TestTutorial(t *testing.T) {
	var shown []string
	for _, block := range goBlock.FindAllStringSubmatch(read(t, "../docs/event-sourcing.md"), -1) {
		shown = append(shown, codeLines(block[1])...)
	}
	_, service, _ := strings.Cut(read(t, "courses/main.go"), "\n") // The first line is the package comment.
	want := codeLines(service + read(t, "courses/main_test.go"))
	for n := range min(len(shown), len(want)) {
		if shown[n] != want[n] {
			t.Fatalf("the tutorial has\n\t%s\nwhere the example has\n\t%s", shown[n], want[n])
		}
	}
	if len(shown) != len(want) {
		t.Errorf("the tutorial has %d lines of Go, and the example has %d", len(shown), len(want))
	}
}

func TestServiceIsShort(t *testing.T) {
	_, code, found := strings.Cut(read(t, "courses/main.go"), "\n)\n")
	if lines := len(codeLines(code)); !found || lines > 40 {
		t.Errorf("the service has %d lines after its imports, want at most 40", lines)
	}
}

func TestServiceDoesNotImportTheServer(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "./courses").Output()
	if err != nil {
		t.Fatal(err)
	}
	if found := regexp.MustCompile(`(?m)^github.com/stela-db/stela/(server|replication|log|cmd)(/.*)?$`).FindAllString(string(out), -1); len(found) > 0 {
		t.Errorf("the service imports %v", found)
	}
}

func TestPersonalDataPage(t *testing.T) {
	checkBlocks(t, "erasure.md", "members/main.go", "members/main_test.go", "personal_test.go")
}

func TestCallsAndTimersPage(t *testing.T) {
	checkBlocks(t, "calls-and-timers.md", "subscriptions/main.go", "subscriptions/main_test.go")
}

// checkBlocks checks that each Go block of a page is in one of the files.
func checkBlocks(t *testing.T, page string, files ...string) {
	t.Helper()
	var lines []string
	for _, name := range files {
		lines = append(lines, codeLines(read(t, name))...)
	}
	code := strings.Join(lines, "\n")
	for _, block := range goBlock.FindAllStringSubmatch(read(t, "../docs/"+page), -1) {
		if !strings.Contains(code, strings.Join(codeLines(block[1]), "\n")) {
			t.Errorf("the examples do not have this code:\n%s", block[1])
		}
	}
}

// TestBankPages checks that the pages about services begin with code of the bank, which the bank's tests run.
// A blank line in a block may stand for code that the page leaves out.
func TestBankPages(t *testing.T) {
	var lines []string
	for _, name := range []string{"accounts", "transfers", "fraud", "summaries", "statements", "routes", "main", "main_test"} {
		lines = append(lines, codeLines(read(t, "bank/"+name+".go"))...)
	}
	code := strings.Join(lines, "\n")
	for page, count := range map[string]int{"services.md": 6, "simulation.md": 3, "read-models.md": 1, "postgres.md": 1} {
		blocks := goBlock.FindAllStringSubmatch(read(t, "../docs/"+page), count)
		if len(blocks) != count {
			t.Errorf("%s has %d Go blocks, want at least %d", page, len(blocks), count)
		}
		for _, block := range blocks {
			for part := range strings.SplitSeq(block[1], "\n\n") {
				if !strings.Contains(code, strings.Join(codeLines(part), "\n")) {
					t.Errorf("%s shows code that the bank does not have:\n%s", page, part)
				}
			}
		}
	}
}
