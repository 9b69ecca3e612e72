package polyglot

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	javaClient = clients + "java/"
	javaTarget = javaClient + "target/"
)

// javaArguments runs a class with flags under which a short-lived JVM needs little CPU time.
func javaArguments(classPath, class string, args ...string) []string {
	return append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "-cp", classPath, class}, args...)
}

// installJava returns a directory outside the checkout. Its lib has the client's jar and the
// dependencies that the pom declares, and its classes has the test programs.
func installJava(t *testing.T) (dir string) {
	dir = t.TempDir()
	const script = `mkdir lib && cp "$0"/stela-client-*[0-9].jar "$0"/lib/compile/*.jar lib && cp -R "$0/test-classes" classes`
	output(t, dir, "sh", "-c", script, absolute(t, javaTarget))
	return dir
}

const installedJava = "classes:lib/*"

// TestJava compiles the README's programs and runs the first. It then runs the client's own checks,
// among them that a value reads back equal unless its append throws.
func TestJava(t *testing.T) {
	t.Parallel()
	dir, c := installJava(t), testcluster.New(t, 1)
	c.StartAll()
	readme, err := os.ReadFile(javaClient + "README.md")
	succeed(t, err)
	compile := []string{
		"-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-d", "classes",
		"-cp", "lib/*:" + absolute(t, javaTarget) + "/lib/test/*",
	}
	for _, block := range regexp.MustCompile("(?s)```java\n(.*?public class (\\w+).*?)```").FindAllStringSubmatch(string(readme), -1) {
		succeed(t, os.WriteFile(filepath.Join(dir, block[2]+".java"), []byte(strings.ReplaceAll(block[1], client.DefaultHTTP, c.HTTP(1))), 0o600))
		compile = append(compile, block[2]+".java")
	}
	output(t, dir, "javac", compile...)
	for range 2 {
		if got := output(t, dir, "java", javaArguments(installedJava, "First")...); got != "0 100\n1 -30\n" {
			t.Errorf("the README's example has printed:\n%s", got)
		}
	}
	output(t, dir, "java", javaArguments(installedJava, "Checks", c.HTTP(1), absolute(t, javaClient+"src/test/api.txt"))...)
}

// TestJavaBank kills the leader while 16 threads move money between four accounts.
func TestJavaBank(t *testing.T) {
	t.Parallel()
	dir, c := installJava(t), testcluster.New(t, 3)
	admin := startCluster(t, c)
	createTopic(t, c, admin, client.EventStoreTopic("bank", 1))
	// The client starts with the leader, so that it also loses the node that it talks to.
	nodes, first := c.HTTPAddresses(), leaderOf(t, c, "bank")-1
	nodes[0], nodes[first] = nodes[first], nodes[0]

	ctx, cancel := context.WithTimeout(t.Context(), 5*testcluster.Timeout)
	defer cancel()
	bank, logged := exec.CommandContext(ctx, "java", javaArguments(installedJava, "Bank", nodes...)...), new(testcluster.Output)
	bank.Dir, bank.Stderr = dir, logged
	in, inErr := bank.StdinPipe()
	out, outErr := bank.StdoutPipe()
	succeed(t, errors.Join(inErr, outErr, bank.Start()))
	lines := bufio.NewReader(out)
	_, startErr := lines.ReadString('\n')
	c.Kill(leaderOf(t, c, "bank"))
	closeErr := in.Close()
	confirmed, readErr := io.ReadAll(lines)
	if err := errors.Join(startErr, closeErr, readErr, bank.Wait()); err != nil {
		t.Fatalf("%v\n%s", err, logged.Tail(25))
	}
	checkTransfers(t, admin, strings.Fields(string(confirmed)))
}

// checkTransfers checks that the accounts have the confirmed transfers and no others, and were never overdrawn.
func checkTransfers(t *testing.T, admin *client.Client, confirmed []string) {
	const accounts, opening = 4, 100
	total, amounts := 0, map[string][]int{}
	for account := range accounts {
		events, err := admin.Stream("bank", "account-"+strconv.Itoa(account)).All(t.Context())
		succeed(t, err)
		balance := 0
		for _, e := range events {
			var moved struct {
				Transfer string `json:"transfer"`
				Amount   int    `json:"amount"`
			}
			succeed(t, json.Unmarshal(e.Data, &moved))
			amounts[moved.Transfer] = append(amounts[moved.Transfer], moved.Amount)
			if balance += moved.Amount; balance < 0 {
				t.Errorf("account %d is overdrawn at version %d", account, e.Version)
			}
		}
		total += balance
	}
	if t.Logf("%d transfers", len(confirmed)); total != accounts*opening || len(confirmed) == 0 {
		t.Errorf("the bank has %d, want %d", total, accounts*opening)
	}
	for _, id := range confirmed {
		if pair := amounts[id]; len(pair) != 2 || pair[0] != -pair[1] {
			t.Errorf("transfer %s has moved %v", id, pair)
		}
	}
	for id := range amounts {
		if id != "opening" && !slices.Contains(confirmed, id) {
			t.Errorf("transfer %s is stored, but its call has failed", id)
		}
	}
}
