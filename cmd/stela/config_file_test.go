package main

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
)

// prepareCommand does everything that precedes a command's own work, with a configuration file.
func prepareCommand(t *testing.T, line, file string, env map[string]string) (*cobra.Command, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "stela.yaml")
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	root := newRoot(&cli.Terminal{Getenv: func(name string) (string, bool) { value, ok := env[name]; return value, ok }})
	cmd, rest, err := root.Find(append(strings.Fields(line), "--config", path))
	if err != nil {
		t.Fatal(err)
	}
	return cmd, cmp.Or(cmd.ParseFlags(rest), root.PersistentPreRunE(cmd, nil))
}

func TestFileIsReadAsMeant(t *testing.T) {
	env := map[string]string{"HOME": "/home/ada", "DISK": "/disk", "STELA_VERSION": "1.2"}
	for _, test := range []struct{ file, flag, want, fails string }{
		{file: "---\nnode: 2\n---\n---\nauto-create: false\n", flag: "auto-create", want: "false"},
		{file: "node: 2\n---\nnode: 3\n", fails: `line 3: duplicate key "node"`},
		{file: "auto-create: no\n", flag: "auto-create", want: "false"},
		{file: "node: 010\n", flag: "node", want: "10"},
		{file: "data-shards: 08\n", flag: "data-shards", want: "8"},
		{file: "data: ~/stela\n", flag: "data", want: "/home/ada/stela"},
		{file: "certs: ${DISK}/certs\n", flag: "certs", want: "/disk/certs"},
		{file: "backup: ~/backups\n", flag: "backup", want: "/home/ada/backups"},
		{file: "backup: $DISK/backups\n", flag: "backup", want: "/disk/backups"},
		{file: "backup: ~\n", fails: "no value in YAML"},
		{file: "retention-check: 1d\n", flag: "retention-check", want: "24h0m0s"},
		{file: "disk-hang: PT2M\n", flag: "disk-hang", want: "2m0s"},
		{file: "disk-hang: 30\n", fails: "add a unit"},
		{file: "tail-bytes: 1Gi\n", flag: "tail-bytes", want: "1GiB"},
		{file: "data: $NOWHERE/stela\n", fails: "NOWHERE, which is not set"},
		{file: "data: ~ada/stela\n", fails: "write the full path"},
		{file: "data: ~\n", fails: "no value in YAML"},
		{file: "data: [a, b]\n", fails: "has 2 values"},
		{file: "broker-config: {num.partitions: 1, num.partitions: 2}\n", fails: "set twice"},
		{file: "\ufeffnode: 2\rdata: é\r", flag: "data", want: "é"},
		{file: "node: 2\ndata: \xe9\n", fails: "save it as UTF-8"},
	} {
		cmd, err := prepareCommand(t, "serve", test.file, env)
		switch {
		case test.fails != "":
			if err == nil || !strings.Contains(err.Error(), test.fails) {
				t.Errorf("%q: got %v, want %q", test.file, err, test.fails)
			}
		case err != nil || cmd.Flag(test.flag).Value.String() != test.want:
			t.Errorf("%q: %s is %s, %v; want %s", test.file, test.flag, cmd.Flag(test.flag).Value, err, test.want)
		}
	}
	if cmd, err := prepareCommand(t, "serve --data=~/x", "", env); err != nil || cmd.Flag("data").Value.String() != "/home/ada/x" {
		t.Errorf("--data=~/x is %s, %v", cmd.Flag("data").Value, err)
	}
}

// A node that was started with an unexpanded ~ must not start again without its data.
func TestDirectoryNamedTilde(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("~/stela", 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := prepareCommand(t, "serve", "data: ~/stela\n", map[string]string{"HOME": "/home/ada"}); err == nil || !strings.Contains(err.Error(), "write ./~/stela") {
		t.Errorf("got %v, want a choice between both directories", err)
	}
}

func TestNodeSettingsStayWithTheNode(t *testing.T) {
	env := map[string]string{"STELA_DATA": "/srv/stela", "STELA_NODE": "1", "STELA_HOST": "0.0.0.0"}
	for line, flag := range map[string]string{"stream append": "data", "cert": "node", "acl deny": "host", "acl list": "host"} {
		cmd, err := prepareCommand(t, line, "data: /var/lib/stela\n", env)
		if err != nil || cmd.Flag(flag).Changed {
			t.Errorf("%s: --%s is %s, %v", line, flag, cmd.Flag(flag).Value, err)
		}
	}
}
