package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// parseServeSettings parses the flags of serve with a configuration file and environment variables.
func parseServeSettings(t *testing.T, file string, env map[string]string, args ...string) (*cobra.Command, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "stela.yaml")
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	root := newRoot(&cli.Terminal{Getenv: func(string) (string, bool) { return "", false }})
	cmd, rest, err := root.Find(append([]string{"serve", "--config", path}, args...))
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.ParseFlags(rest); err != nil {
		t.Fatal(err)
	}
	return cmd, command.ApplySettings(cmd, cli.Environment, func(name string) (string, bool) { value, ok := env[name]; return value, ok })
}

func TestPrecedence(t *testing.T) {
	file := "data: from-file\nhttp: 127.0.0.1:1\nraft: 127.0.0.1:2\n"
	env := map[string]string{"STELA_DATA": "from-env", "STELA_HTTP": "127.0.0.1:3"}
	cmd, err := parseServeSettings(t, file, env, "--data", "from-flag")
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"data": "from-flag", "http": "127.0.0.1:3", "raft": "127.0.0.1:2", "log-level": "info",
	} {
		if got := cmd.Flag(flag).Value.String(); got != want {
			t.Errorf("%s is %s, want %s", flag, got, want)
		}
	}
}

// TestTopicSettingIsNoFile checks that STELA_CONFIG still applies when --config has a topic config.
func TestTopicSettingIsNoFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a=b.yaml")
	if err := os.WriteFile(path, []byte("partitions: 3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ config, partitions, settings string }{
		{"retention.ms=1", "3", "[retention.ms=1]"},
		{path, "3", "[]"},
		{"", "-1", "[]"},
	} {
		root := newRoot(&cli.Terminal{Getenv: func(name string) (string, bool) { return path, name == "STELA_CONFIG" }})
		cmd, rest, err := root.Find([]string{"topic", "create", "t", "--config", test.config})
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err == nil {
			err = root.PersistentPreRunE(cmd, nil)
		}
		partitions, settings := cmd.Flag("partitions").Value.String(), cmd.Flag("topic-config").Value.String()
		if err != nil || partitions != test.partitions || settings != test.settings {
			t.Errorf("--config %q: %s partitions, settings %s, %v", test.config, partitions, settings, err)
		}
	}
}

func TestFileValues(t *testing.T) {
	file := `
kafka:
  - internal://0.0.0.0:9092,broker1:9092
  - 127.0.0.1:9093
peers: {1: "a:33145", 2: "b:33145"}
broker-config:
  num.partitions: 6
  cleanup.policy: compact,delete
segment-bytes: 128MiB
read-cache-bytes: -1
auto-create: false
data-shards: 3
`
	cmd, err := parseServeSettings(t, file, nil)
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{"segment-bytes": "128MiB", "read-cache-bytes": "-1", "auto-create": "false", "data-shards": "3"} {
		if got := cmd.Flag(flag).Value.String(); got != want {
			t.Errorf("%s is %s, want %s", flag, got, want)
		}
	}
	for flag, want := range map[string][]string{
		"kafka":         {"internal://0.0.0.0:9092,broker1:9092", "127.0.0.1:9093"},
		"peers":         {"1=a:33145", "2=b:33145"},
		"broker-config": {"num.partitions=6", "cleanup.policy=compact,delete"},
	} {
		got, err := cmd.Flags().GetStringArray(flag)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s is %q, want %q, %v", flag, got, want, err)
		}
	}
}

func TestEnvironmentValues(t *testing.T) {
	cmd, err := parseServeSettings(t, "", map[string]string{"STELA_KAFKA": "a:1  x://b:2,c:3", "STELA_AUTO_CREATE": "false", "STELA_CONFIG": "/no/such"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := cmd.Flags().GetStringArray("kafka"); err != nil || !slices.Equal(got, []string{"a:1", "x://b:2,c:3"}) {
		t.Errorf("kafka is %q, %v", got, err)
	}
}

func TestBadSettings(t *testing.T) {
	for _, test := range []struct{ name, file, env, want string }{
		{"unknown key", "kafak: x\n", "", `line 1: unknown key "kafak"; did you mean "kafka"?`},
		{"nearest", "data: a\ndata-shard: 2\n", "", `line 2: unknown key "data-shard"; did you mean "data-shards"?`},
		{"underscore", "log_level: debug\n", "", `did you mean "log-level"?`},
		{"twice", "data: a\ndata: b\n", "", "data"},
		{"not a mapping", "- a\n- b\n", "", "not a list of 'key: value' lines"},
		{"not yaml", "data: [\n", "", "config file"},
		{"nested", "data: {a: {b: c}}\n", "", "plain values"},
		{"number", "node: one\n", "", `line 1: key node: "one" is invalid`},
		{"environment", "", "one", `environment variable STELA_NODE: "one" is invalid`},
		{"size", "segment-bytes: 64 potatoes\n", "", "not a number of bytes"},
		{"alias bomb", "a: &a [x,x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a]\n", "", "unknown key"},
	} {
		t.Run(test.name, func(t *testing.T) {
			env := map[string]string{}
			if test.env != "" {
				env["STELA_NODE"] = test.env
			}
			_, err := parseServeSettings(t, test.file, env)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("got %v, want %q", err, test.want)
			}
			if line := command.OneLine(cli.AddNextStep(err).Error()); strings.Contains(line, "\n") {
				t.Errorf("more than one line: %q", line)
			}
		})
	}
}

// Only the command line may confirm a loss. The test knows the flags by their names, so it also covers later commands.
func TestConfirmationsIgnoreSettings(t *testing.T) {
	confirms := regexp.MustCompile(`^(yes|force|delete|delete-config|permanent|before|reject|take-over|lift-fence|set-aside|accept-.*|skip-.*|with-(erased|revoked|slices))$`)
	file, found := filepath.Join(t.TempDir(), "stela.yaml"), 0
	if err := os.WriteFile(file, []byte("accept-loss: true\nyes: true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var warnings strings.Builder
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			if !confirms.MatchString(flag.Name) {
				return
			}
			found++
			warnings.Reset()
			variable := cli.Environment + strings.ToUpper(strings.ReplaceAll(flag.Name, "-", "_"))
			env := map[string]string{variable: "true", "STELA_CONFIG": file}
			err := command.ApplySettings(cmd, cli.Environment, func(name string) (string, bool) { value, ok := env[name]; return value, ok })
			if err != nil || flag.Changed || !strings.Contains(warnings.String(), variable) {
				t.Errorf("%s --%s is %s after %q, %v", cmd.CommandPath(), flag.Name, flag.Value, &warnings, err)
			}
		})
		for _, child := range cmd.Commands() {
			walk(child)
		}
	}
	walk(newRoot(&cli.Terminal{Err: &warnings, Getenv: func(string) (string, bool) { return "", false }}))
	if found < 30 {
		t.Errorf("only %d flags confirm a loss", found)
	}
}

func TestPasswordWithOuterSpace(t *testing.T) {
	s := newShell(t)
	for _, password := range []string{"secret \n", "secret\t\r\n", " secret\n", "secret\u00a0"} {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
		s.expect(2, "", "user set ann -b 127.0.0.1:1 --new-password "+file, "white space")
		s.expect(2, password, "user set ann -b 127.0.0.1:1", "white space")
	}
}
