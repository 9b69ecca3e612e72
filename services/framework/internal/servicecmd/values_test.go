package servicecmd

import (
	"flag"
	"testing"
	"time"
)

func TestFlagsTakeDaysAndHomePaths(t *testing.T) {
	c := &commandLine{Getenv: func(string) string { return "/home/ada" }}
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	c.loginFlags(flags)
	timeout := flags.Duration("timeout", 0, "")
	err := c.parseFlags(flags, []string{"--timeout=3d", "--certs=~/certs", "--token-file=$HOME/token", "--user=~"})
	if err != nil || *timeout != 72*time.Hour || c.certs != "/home/ada/certs" || c.tokenFile != "/home/ada/token" || c.user != "~" {
		t.Errorf("got %v, %+v, %v", *timeout, c.options, err)
	}
}
