package devnode

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var tools = flag.String("tools", "", "the `directory` that 'tests/clients/install containers' has filled")

func requireTools(t *testing.T) {
	t.Helper()
	if *tools == "" {
		t.Skip("needs installed tools; part of `make containers`")
	}
}

// blocks returns the code blocks below a heading of a page in docs.
func blocks(t *testing.T, page, heading string) (code []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	must(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile("(?ms)^```\\w+\n(.*?)^```$").FindAllStringSubmatch(section, -1) {
		code = append(code, match[1])
	}
	if len(code) == 0 {
		t.Fatalf("%s has no code below %q", page, heading)
	}
	return code
}

// runFixture saves a fixture of docs/testing.md as file, in $DIR with the programs of testdata that use it. It then runs
// a script, which must print want and leave no node behind.
func runFixture(t *testing.T, heading, file, script, want string) {
	t.Helper()
	dir, temp := t.TempDir(), t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata")))
	must(t, os.WriteFile(filepath.Join(dir, file), []byte(blocks(t, "testing.md", heading)[0]), 0o600))
	cmd := shell(t.Context(), temp, script)
	cmd.Env = append(cmd.Env, "DIR="+dir, "TOOLS="+*tools)
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
		t.Errorf("got %v, want %q in the output:\n%s", err, want, out)
	}
	must(t, leftIn(temp))
}

func TestGoFixture(t *testing.T) {
	t.Parallel()
	runFixture(t, "Go", "stela_test.go", `cd "$DIR"; gofmt -l stela_test.go | grep . && exit 1; go test -v -vet=off stela_test.go app_test.go`, "--- PASS: TestNode")
}

func TestNodeFixture(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("node"); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal("needs Node.js")
		}
		t.Skip("needs Node.js")
	}
	runFixture(t, "Node.js", "stela.mjs", `node --test --test-reporter=tap "$DIR/app.test.mjs"`, "# pass 2")
}

func TestPytestFixture(t *testing.T) {
	requireTools(t)
	runFixture(t, "pytest", "conftest.py", `cd "$DIR"; PATH=$TOOLS/fixtures-python/bin:$PATH
		ruff check --select B,E,F,I,UP --line-length 130; mypy --strict --ignore-missing-imports .; pytest`, "2 passed")
}

// junit returns a script that compiles a fixture and runs a class of tests.
func junit(fixture, class string) string {
	return `cd "$DIR"; export CLASSPATH=".:$TOOLS/fixtures-java/lib/*"
		javac -Xlint:all,-classfile,-path -Werror RoundTrip.java ` + fixture + ".java " + class + `.java
		java -XX:TieredStopAtLevel=1 -Duser.home="$DIR" org.junit.platform.console.ConsoleLauncher execute --select-class ` + class
}

func TestJUnitFixture(t *testing.T) {
	requireTools(t)
	runFixture(t, "JUnit", "Stela.java", junit("Stela", "AppTest"), " 2 tests successful")
}
