package main

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// rejection returns the error of a command line that must be wrong usage. Its addresses are invalid, so that a
// line which is accepted by mistake reaches no node.
func rejection(t *testing.T, line string) string {
	t.Helper()
	var out, problems bytes.Buffer
	environment := map[string]string{"STELA_BROKERS": "[", "STELA_HTTP": "[", "STELA_CONTEXT": "none"}
	status := run(t.Context(), &cli.Terminal{In: strings.NewReader(""), Out: &out, Err: &problems, Getenv: func(name string) (string, bool) {
		value, ok := environment[name]
		return value, ok
	}}, strings.Fields(line))
	if status != 2 || out.Len() > 0 || strings.Count(problems.String(), "\n") != 1 {
		t.Errorf("stela %s: status %d, printed %q and %q", line, status, &out, &problems)
	}
	return problems.String()
}

func TestSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"group reset g --to start":                  `unknown command "reset" for "stela group"; try 'stela group seek GROUP --to start|end|OFFSET|TIME'; see`,
		"topics":                                    "try 'stela topic';",
		"topics list":                               "try 'stela topic list';",
		"topics bogus":                              "try 'stela topic';",
		"topics consume t":                          "try 'stela consume TOPIC';",
		"topic produce t":                           "try 'stela produce TOPIC';",
		"topic consume t -n 1":                      `unknown command "consume" for "stela topic"; try 'stela consume TOPIC';`,
		"topic lsit":                                "try 'stela topic list';",
		"groups ls":                                 "try 'stela group list';",
		"security user create alice":                "try 'stela user set USER';",
		"cluster info":                              "try 'stela cluster status';",
		"topic list --bootstrap-server n:1":         "unknown flag: --bootstrap-server; try --brokers;",
		"--bootstrap-server n:1 topic list":         "try --brokers;",
		"topic --bootstrap-server=n:1 --list":       "try --brokers;",
		"topic --list":                              "try 'stela topic list';",
		"group --reset-offsets":                     "try 'stela group seek ",
		"group seek g --to-earliest":                "try --to start;",
		"group seek g --topics t":                   "try --topic;",
		"group describe --group g":                  "give the group as an argument, as in 'stela group describe GROUP...';",
		"topic create t --replication-factor 3":     "try --replicas;",
		"topic create t --partition 3":              "try --partitions;",
		"consume --topic t":                         "give the topic as an argument, as in 'stela consume TOPIC';",
		"consume t --max-messages 1":                "try --count;",
		"consume t --from-beginnin":                 "try --from-beginning;",
		"consume t -o beginning":                    "try --offset or --from-beginning;",
		"consume t -ec1":                            "try --exit;",
		"-b n:1 -C -t t":                            "try 'stela consume TOPIC';",
		"-L":                                        "try 'stela topic describe TOPIC...';",
		"produce t -K:":                             "try --key-separator;",
		"topic list --user u --password=top-secret": "unknown flag: --password; try --password-file;",

		// A wrong guess is worse than none.
		"bogus":                  `for "stela"; see`,
		"security":               `for "stela"; see`,
		"topic seek":             `for "stela topic"; see`,
		"topic list --bogus":     "--bogus; see",
		"topic list --topic t":   "--topic; see",
		"topic list --to-latest": "--to-latest; see",
		"topic list -x":          "in -x; see",
		"topic list -o xml":      "or yaml; see",
	} {
		if got := rejection(t, line); !strings.Contains(got, want) {
			t.Errorf("stela %s: %q does not say %q", line, got, want)
		}
	}
}

// A row would otherwise stay in the table, without effect, after its command or flag has been renamed.
func TestEveryHabitHasASuggestion(t *testing.T) {
	commands := allCommands(newRoot(&cli.Terminal{}))
	for _, habit := range habits {
		if habit.Own == "stela" { // This only skips a word.
			continue
		}
		for word := range strings.FieldsSeq(habit.Words) {
			row := command.Habits{{In: habit.In, Words: word, Own: habit.Own}}
			suggests := func(cmd *cobra.Command) bool {
				hint := row.Explain(cmd, word, errors.New("")).Error()
				return strings.Contains(hint, habit.Own) && hint != command.Habits{}.Explain(cmd, word, errors.New("")).Error()
			}
			if !slices.ContainsFunc(commands, suggests) {
				t.Errorf("%q in %q never leads to %q, or does so without its row", word, habit.In, habit.Own)
			}
		}
	}
}

func TestSwappedPorts(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	mustStela(t, "", "cert", "--certs", folder, "--node", "1=127.0.0.1", "--client", "admin")
	plain, secured := newTestCluster(t, 1), newTestCluster(t, 1, "--certs", folder)
	login := secured.loginAs(folder)
	const (
		needsKafka = "this is an HTTP port; use the Kafka port, by default 9092, and give this one to --http"
		needsHTTP  = "this is a Kafka port; use the HTTP port, by default 9644, and give this one to --brokers"
	)
	for c, flags := range map[*testCluster][]string{plain: nil, secured: login} {
		c.StartAll()
		kafka, web := c.Kafka(1), c.HTTP(1)
		for _, test := range []struct{ line, brokers, http, want string }{
			{"topic list", web, kafka, needsKafka},
			{"consume t", web, web, needsKafka},
			{"queue list", web, kafka, needsKafka},
			{"queue list", kafka, kafka, needsHTTP},
			{"stream read t k", kafka, kafka, needsHTTP},
			{"cluster health", kafka, kafka, needsHTTP},
		} {
			checkCommandFails(t, slices.Concat(strings.Fields(test.line), flags, []string{"-b", test.brokers, "--http", test.http}), test.want)
		}
		// A wrong address does not keep a command from the right one after it.
		for _, line := range []string{"topic list", "queue list"} {
			mustStela(t, "", slices.Concat(strings.Fields(line), flags, []string{"-b", web + "," + kafka, "--http", kafka + "," + web})...)
		}
	}
	_, problems, _ := stela(t, "", "kafka-topics.sh", "--bootstrap-server", plain.HTTP(1), "--list")
	if !strings.HasSuffix(problems, "this is an HTTP port; use the Kafka port, by default 9092\n") {
		t.Errorf("kafka-topics.sh printed %q", problems)
	}
}
