package main

import (
	"strings"
	"testing"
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
	want("stream erase t k --before end", "1001 1001 done", 2)
	want("stream erase t k --wait-only", "1001 done", 2)
	checkCommandFails(t, args("stream truncate t k --before 1002 -e 99"), "truncate t stream")
	want("stream read t k", `"erase":true`, 2)
}
