package command

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestRejectLostValues(t *testing.T) {
	for line, want := range map[string]string{
		"--key a --key a --topic a --topic b --price a=1 --price b=1": "",
		"--output json --output yaml --wait 1s --wait 2s":             "",
		"--key a --key b":         "takes one value",
		"--offset 1 --offset 2":   "takes one value",
		"--price a=1 --price a=2": "a is given twice",
		"--price a=1,a=2":         "a is given twice",
		"--key=":                  "--key is empty",
		"--topic=":                "--topic is empty",
		"--topic=a,,b":            "--topic is empty",
	} {
		root := &cobra.Command{Use: "root"}
		child := &cobra.Command{Use: "child", Args: cobra.NoArgs, Run: func(*cobra.Command, []string) {}}
		root.AddCommand(child)
		root.PersistentFlags().String("key", "", "")
		root.PersistentFlags().String("output", "", "")
		child.Flags().Int64("offset", 0, "")
		child.Flags().Duration("wait", 0, "")
		child.Flags().StringSlice("topic", nil, "")
		child.Flags().StringToString("price", nil, "")
		RejectLostValues(root)
		root.SetOut(io.Discard)
		root.SetErr(io.Discard)
		root.SetArgs(strings.Fields("child " + line))
		if err := root.Execute(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q", line, err, want)
		}
	}
}
