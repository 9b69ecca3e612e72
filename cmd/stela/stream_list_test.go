package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// A cursor from one node continues the list on another, which sees every acknowledged append.
func TestStreamListOnEveryNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	on := func(node int, args ...string) []string {
		return append(args, "-b", c.Kafka(node), "--http", c.HTTP(node))
	}
	mustStela(t, "", on(1, "topic", "create", "t", "-p", "3", "-c", "eventstore.enable=true")...)
	want := []string{"a\x1b", "a1", "a22"}
	for _, key := range append(want, "b") {
		mustStela(t, "1\n2\n", on(1, "stream", "append", "t", key)...)
	}
	var got []string
	type listedStreams struct {
		Streams []struct {
			Key     any
			Version int64
		}
		Next string
	}
	var page listedStreams
	for node := 1; node <= 3; node++ {
		args := on(node, "stream", "list", "t", "--prefix", "a", "-n", "1", "-o", "json")
		if page.Next != "" {
			args = append(args, "--after", page.Next)
		}
		out, note, _ := stela(t, "", args...)
		page = listedStreams{}
		if err := json.Unmarshal([]byte(out), &page); err != nil || len(page.Streams) != 1 || page.Streams[0].Version != 1 || !strings.Contains(note, page.Next) {
			t.Fatalf("%s %s: %v", out, note, err)
		}
		got = append(got, page.Streams[0].Key.(string))
	}
	if slices.Sort(got); !slices.Equal(got, want) || page.Next != "" {
		t.Errorf("got %q and the cursor %q", got, page.Next)
	}
	if out := mustStela(t, "", on(2, "stream", "list", "t")...); strings.Count(out, "\n") != 5 || strings.Contains(out, "\x1b") {
		t.Errorf("table %q", out)
	}
	checkCommandFails(t, on(1, "stream", "list", "t", "--after", "a1"), "not a cursor")
}

func TestStreamReadByType(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	run := func(args ...string) string {
		return mustStela(t, "", append(args, "-b", c.Kafka(1), "--http", c.HTTP(1))...)
	}
	run("topic", "create", "t", "-p", "1", "-c", "eventstore.enable=true")
	for _, name := range []string{"opened", "paid", "closed"} {
		run("stream", "append", "t", "k", "--type", name, "-d", "1")
	}
	out := run("stream", "read", "t", "k", "--type", "opened", "--type", "closed")
	if !strings.Contains(out, "opened") || strings.Contains(out, "paid") || !strings.Contains(out, "closed") {
		t.Errorf("got %s", out)
	}
}
