package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stela-db/stela/cmd/internal/command"
)

func TestSavedContexts(t *testing.T) {
	env := map[string]string{"HOME": t.TempDir()}
	getenv := func(name string) (string, bool) { value, ok := env[name]; return value, ok }
	contexts, err := command.ReadContexts(getenv)
	if err != nil {
		t.Fatal(err)
	}
	contexts.Saved = map[string]command.Context{
		"shop": {Brokers: []string{"a:1"}, HTTP: []string{"a:2", "b:2"}, Gateway: "a:3", User: "ada", Password: "secret"},
		"log":  {Brokers: []string{"c:1"}, HTTP: []string{"c:2"}},
	}
	if err := contexts.Write(); err != nil {
		t.Fatal(err)
	}
	env["STELA_CONTEXT"] = "shop"
	for line, want := range map[string]string{
		"status":               "[a:1] [a:2,b:2] a:3 user=ada;",
		"status --gateway x:3": "x:3 user=;",
		"status --context log": "stela context set log --gateway",
		"up":                   "user=;",
		"up --context shop":    "uses no saved context",
	} {
		root := newRoot(terminal{Err: io.Discard, Getenv: getenv})
		cmd, rest, err := root.Find(strings.Fields(line))
		if err != nil || cmd.ParseFlags(rest) != nil {
			t.Fatalf("shop %s: %v", line, err)
		}
		err = root.PersistentPreRunE(cmd, nil)
		got := fmt.Sprintf("%s %s %s user=%s; %v", cmd.Flag("brokers").Value, cmd.Flag("http").Value, cmd.Flag("gateway").Value, cmd.Flag("user").Value, err)
		if !strings.Contains(got, want) {
			t.Errorf("shop %s: got %q, want %q", line, got, want)
		}
	}
}
