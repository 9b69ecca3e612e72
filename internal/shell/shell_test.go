package shell

import (
	"os/exec"
	"testing"
)

func TestShellReadsTheArgumentBack(t *testing.T) {
	for _, text := range []string{"", "plain", "User:CN=a b,O=c", "s3://b/p?x=1&y=*", `it's "$HOME" \ !last`, "`id`;\n~"} {
		got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+Argument(text)).Output()
		if err != nil || string(got) != "["+text+"]" {
			t.Errorf("%s arrives as %s, %v", Argument(text), got, err)
		}
	}
}
