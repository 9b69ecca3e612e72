package main

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestStreamTruncateAndErase(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	args := func(line string) []string { return append(strings.Fields(line), "-b", c.Kafka(1), "--http", c.HTTP(1)) }
	want := func(line, text string, lines int) {
		t.Helper()
		out := mustStela(t, "", args(line)...)
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) || lines > 0 && strings.Count(out, "\n") != lines {
			t.Errorf("%s: got %.500s, want %q in %d lines", line, out, text, lines)
		}
	}
	mustStela(t, "", args("topic create t -p 1 -c eventstore.enable=true")...)
	const eventsPerPage = 1000 // The marker makes the reads below need a second page.
	mustStela(t, strings.Repeat("1\n", eventsPerPage), args("stream append t k --tag a --tag b")...)
	want("stream read t k -n 1 -o json", `"a,b"`, 0)
	for flag, line := range map[string]string{"--tag": "stream append t k -d 1 --tag a,b", "--before": "stream truncate t k"} {
		if _, message, status := stela(t, "", args(line)...); status != 2 || !strings.Contains(message, flag) {
			t.Errorf("%s: status %d: %s", line, status, message)
		}
	}
	checkCommandFails(t, args("stream erase t other --before end"), "stela stream list")
	checkCommandFails(t, args("stream truncate t k --before 1 --expect 5"), "--expect 999")

	// The marker makes the rest exactly one page long.
	want("stream truncate t k --before 1", "1 1000", 2)
	want("stream read t k", "stela.stream.truncated", 1+eventsPerPage)
	want("stream read t k --backward", "stela.stream.truncated", 1+eventsPerPage)
	checkCommandFails(t, args("stream read t k --from 0 --backward"), "--from 1")

	want("stream erase t k --before end --no-wait", "1001 1001", 2)
	want("stream erase t k --before 1001", "1001 1001 done", 2)
	want("stream erase t k --wait-only", "1001 done", 2)
	checkCommandFails(t, args("stream truncate t k --before 1002 -e 99"), "truncate t stream")
	want("stream read t k", `"erase":true`, 2)
}

func TestRepeatedErasureRemovesWhatWasDeletedSince(t *testing.T) {
	var disk vfs.FS
	s := shellAt(t, testcluster.Embedded(t, 1, func(c *server.Config) { disk = c.Storage }))
	isOnDisk := func() bool {
		names, _ := disk.List("data/log") // The first search fails if this does.
		return slices.ContainsFunc(names, func(name string) bool {
			f, err := disk.Open("data/log/" + name)
			if err != nil { // The node may remove a segment at any time.
				return false
			}
			defer f.Close()
			b, _ := io.ReadAll(f)
			return bytes.Contains(b, []byte("ada@example"))
		})
	}
	s.expect(0, "", "topic create people copy -p 1 -c eventstore.enable=true")
	s.expect(0, "ada:ada@example\n", "produce -k : people")
	s.expect(0, "ada:ada@example\n", "produce -k : copy")
	s.expect(0, "", "stream erase people ada --before end", "1 1 done")
	if !isOnDisk() {
		t.Fatal("the search does not find the copy")
	}
	s.expect(0, "", "topic delete copy")
	s.expect(0, "", "stream erase people ada --before end", "done")
	if isOnDisk() {
		t.Error("the repeated erasure is done, but the deleted copy is on the disk")
	}
	s.expect(0, "", "stream erase people ada --before 1", "has started none")
}
