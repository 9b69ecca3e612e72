package main

import (
	"cmp"
	"strings"
	"testing"

	"github.com/stela-db/stela/cmd/internal/cli"
)

// No command may drop a value of a flag, or take an empty name to mean everything. These commands
// must fail before they connect.
func TestAmbiguousFlagsAreRejected(t *testing.T) {
	for line, want := range map[string]string{
		"consume t -g a -g b":                            "takes one value",
		"produce t -p 0 -p 1":                            "takes one value",
		"replay t --key a --key b":                       "takes one value",
		"stream append t k --type a --type b":            "takes one value",
		"topic create t -c a=1 -c a=2":                   "a is given twice",
		"topic create t --config a.yml --config b.yml":   "takes one file",
		"quota set user=a q=1 q=2":                       "q is given twice",
		"group seek g --to start --topic=":               "--topic is empty",
		"replay t --key=":                                "--key is empty",
		"acl delete ann --topic=":                        "--topic is empty",
		"acl delete ann --topic=,":                       "--topic is empty",
		"acl delete ann --cluster=false":                 "names no resource",
		"acl delete ann --host=":                         "--host is empty",
		"acl deny user:ann read --topic t":               "write User:ann",
		"acl deny svc:billing read --topic t":            "write User:svc:billing",
		"acl deny ann,bob read --topic t":                "one user",
		"acl deny ann* read --topic t":                   "one user",
		"acl deny User:svc-* read --topic t":             "no prefixes",
		"acl deny User:ann;User:bob read --topic t":      "is a list",
		"acl deny ann read --topic *-events":             "no topic can have",
		"acl deny ann read --group a,b":                  "repeat --group",
		"kafka-topics.sh --delete --topic a --topic b":   "takes one value",
		"kafka-topics.sh --config a=1 --config a=2":      "a is given twice",
		"kafka-acls.sh --remove --allow-principal=":      "--allow-principal is empty",
		"kafka-acls.sh --remove --topic t --deny-host h": "needs --deny-principal",

		"kafka-acls.sh --remove --topic t --operation Read":         "need --allow-principal",
		"kafka-acls.sh --add --deny-principal user:ann --topic t":   "write User:ann",
		"kafka-acls.sh --add --deny-principal User:ann --topic a,b": "no topic can have",
	} {
		args := strings.Fields(line)
		if strings.HasSuffix(args[0], ".sh") {
			args = append(args, "--bootstrap-server", "127.0.0.1:0")
		} else {
			args = append(args, "-b", "127.0.0.1:0")
		}
		if _, problems, status := stela(t, "", args...); status == 0 || !strings.Contains(problems, want) {
			t.Errorf("%s: status %d, %q does not say %q", line, status, problems, want)
		}
	}
}

// Wrapper scripts and aliases put their defaults first and the user's flags after them.
func TestSettingsCanBeOverridden(t *testing.T) {
	for _, test := range []struct{ line, flag, want string }{
		{"serve --data a --data b", "data", "b"},
		{"serve --node 1 --node 2", "node", "2"},
		{"serve --http a:1 --http b:1", "http", "b:1"},
		{"cluster up --nodes 3 --nodes 5", "nodes", "5"},
		{"topic create -p 3 -p 6", "partitions", "6"},
		{"topic list --user a --user b", "user", "b"},
	} {
		if cmd, err := prepareCommand(t, test.line, "", nil); err != nil || cmd.Flag(test.flag).Value.String() != test.want {
			t.Errorf("%s: --%s is %s, %v", test.line, test.flag, cmd.Flag(test.flag).Value, err)
		}
	}
}

func TestBrokerConfigCanBeOverridden(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.Flags = append(c.Flags, "-c", "num.partitions=2", "-c", "num.partitions=5")
	c.StartAll()
	if out := mustStela(t, "", "topic", "create", "t", "-o", "json", "-b", c.Kafka(1)); !strings.Contains(out, `"partitions": 5`) {
		t.Errorf("the later value was not used: %s", out)
	}
}

func TestEmptyValuesThatMeanTheDefault(t *testing.T) {
	cmd, err := prepareCommand(t, "consume --group=", "group: from-file", nil)
	if err = cmp.Or(err, cmd.ValidateArgs([]string{"t"})); err != nil || cmd.Flag("group").Value.String() != "" {
		t.Errorf("consume --group= has the group %q, %v", cmd.Flag("group").Value, err)
	}
	cmd, err = prepareCommand(t, "topic list", "", map[string]string{"STELA_HTTP": ""})
	if err != nil || cmd.Flag("http").Value.String() != cli.DefaultHTTP {
		t.Errorf("with an empty STELA_HTTP, the address is %q, %v", cmd.Flag("http").Value, err)
	}
}
