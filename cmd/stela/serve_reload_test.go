package main

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

func TestNodeReloadsOnHangup(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	for sent := 1; sent <= 2; sent++ {
		c.Process(1).Signal(syscall.SIGHUP)
		c.Eventually("the node reloads", func(context.Context) error {
			if got := strings.Count(c.Output(1).String(), "after SIGHUP"); got != sent {
				return fmt.Errorf("%d reloads after %d signals", got, sent)
			}
			return nil
		})
	}
	c.Stop(1)
}
