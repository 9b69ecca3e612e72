package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/cmd/internal/cli"
)

func TestStreamCommit(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t, 1)
	cluster.StartAll()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	const document = `{"condition": {"failIfEventsMatch": {"items": [{"tags": ["p"]}]}},
	"events": [ {"partitionkey": "a", "type": "x", "tags": "p"} ,
		{"partitionkey": "b", "type": "y", "tags": "p,q", "data": {"n": 1.50}}]}`
	const oneEvent = `{"events":[{"partitionkey":"a","type":"x","id":"own"}]`
	file := filepath.Join(t.TempDir(), "append.json")
	if err := os.WriteFile(file, []byte("\ufeff"+document), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		args, in, want string
		status         int
	}{
		{"topic create t -c eventstore.tags=true -o yaml", "", "partitions: 1\n", 0},
		{"topic create wide -p 2 -c eventstore.tags=true", "", "one partition", 1},
		{"stream commit t --id i " + file, "", "KEY  VERSION  POSITION  NEW\na    0        2         true\nb    0", 0},
		{"stream commit t - --id i -o yaml", document, "duplicate: true", 0},
		{"stream commit t", document, "matches the append's condition", 1},
		{"stream commit t", oneEvent + `,"expected":{"b":"none"}}`, `stream "b": expected version none, it is at 0`, 1},
		{"stream commit t", oneEvent + `,"conditions":{}}`, "conditions", 1},
		{"stream commit t", oneEvent + `,"expected":{"b":"none"},"expected":{}}`, "twice", 1},
		{"stream commit t --id i", oneEvent + "}", "--id has no effect", 1},
		{"stream commit t", "{\n x", "line 2, column 2 of standard input", 1},
		{"stream commit t", "", "is not JSON", 1},
		{"stream commit t", "[]", `no list of "events"`, 1},
		{"stream commit t", `{"events":[1]}`, "event 1 is not", 1},
		{"stream commit missing", document, "eventstore.tags=true", 1},
		{"stream commit t -o yaml", oneEvent + "}", "position: 3", 0},
		{"stream follow t --tag p --tag q -n 1", "", `{"n": 1.50}`, 0},
		{"stream follow t --tag p,q", "", "without commas", 1},
		{"stream follow t a --tag p", "", "leave out KEY", 2},
	} {
		var out strings.Builder
		streams := &cli.Terminal{In: strings.NewReader(step.in), Out: &out, Err: &out, Getenv: func(string) (string, bool) { return "", false }}
		status := run(ctx, streams, append([]string{"--brokers", cluster.Kafka(1), "--http", cluster.HTTP(1)}, strings.Fields(step.args)...))
		if status != step.status || !strings.Contains(out.String(), step.want) {
			t.Errorf("%s: status %d, want %d\n%s\nwant\n%s", step.args, status, step.status, out.String(), step.want)
		}
	}
}
