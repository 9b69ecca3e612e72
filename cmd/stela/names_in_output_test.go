package main

import (
	"encoding/json"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// Any client can choose names. No command may pass their control characters to a terminal.
func TestNamesStayText(t *testing.T) {
	t.Parallel()
	const (
		controls = "\x1b\x7f\u009b\u202e\r"
		name     = "a" + controls + "\nforged\tz"
	)
	const data = "\"\x7f\u009b\u202e\""
	c := newTestCluster(t, 1)
	c.StartAll()
	call := func(stdin string, args ...string) (string, int) {
		t.Helper()
		if strings.HasSuffix(args[0], ".sh") {
			args = append(args, "--bootstrap-server", c.Kafka(1))
		} else {
			args = append(args, "-b", c.Kafka(1), "--http", c.HTTP(1))
		}
		out, problems, status := stela(t, stdin, args...)
		if all := out + problems; strings.ContainsAny(all, controls) || strings.Contains(all, "\nforged") {
			t.Errorf("%q prints %q", args, all)
		}
		return out, status
	}
	for _, args := range [][]string{
		{"topic", "create", "t", "-p", "1", "-c", "eventstore.enable=true"},
		{"stream", "append", "t", "s", "-d", data},
		{"group", "seek", name, "--topic", "t", "--to", "start"},
		{"group", "list"},
		{"group", "describe", name},
		{"queue", "create", "q" + name, "--topic", "t"},
		{"queue", "list"},
		{"queue", "describe", "q" + name},
		{"queue", "receive", "q" + name, "-n", "1", "-o", "json"},
		{"queue", "reset", "q" + name, "--to", "end"},
		{"kafka-configs.sh", "--describe", "--entity-type", "groups"},
		{"quota", "set", "client-id=" + name, "producer_byte_rate=1MiB"},
		{"stream", "read", "t", "s"},
		{"stream", "read", "t", "s", "-o", "yaml"},
		{"consume", "t", "--from-beginning", "--exit", "-o", "json"},
		{"kafka-consumer-groups.sh", "--list"},
		{"kafka-consumer-groups.sh", "--describe", "--all-groups"},
		{"kafka-configs.sh", "--describe", "--entity-type", "clients"},
	} {
		if _, status := call("", args...); status != 0 {
			t.Errorf("%q: status %d", args, status)
		}
	}
	for format, unmarshal := range map[string]func([]byte, any) error{"json": json.Unmarshal, "yaml": yaml.Unmarshal} {
		out, _ := call("", "group", "list", "-o", format)
		var groups []map[string]any
		if err := unmarshal([]byte(out), &groups); err != nil || len(groups) != 1 || groups[0]["group"] != name {
			t.Errorf("group list as %s: %q, %v", format, out, err)
		}
	}
	if _, status := call("", "group", "delete", name+"?"); status == 0 {
		t.Error("a missing group was deleted")
	}
	if out, _, _ := stela(t, "", "consume", "t", "--from-beginning", "--exit", "-b", c.Kafka(1)); out != data+"\n" {
		t.Errorf("a pipe gets the record as %q", out)
	}
}
