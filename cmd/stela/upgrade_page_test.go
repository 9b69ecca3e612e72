package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// TestDocumentedReadinessCheck runs the check of the rolling upgrade against a node that is set up
// like the three nodes of docs/security.md.
func TestDocumentedReadinessCheck(t *testing.T) {
	t.Parallel()
	testprogram.Require(t, "curl")
	page, err := os.ReadFile("../../docs/upgrading.md")
	if err != nil {
		t.Fatal(err)
	}
	check := regexp.MustCompile(`(?m)^until curl (-\w+) (https?)://[^/]+(/[\w/]+); do`).FindStringSubmatch(string(page))
	if check == nil {
		t.Fatal("the page has no loop that waits for a node")
	}
	folder := filepath.Join(t.TempDir(), "certs")
	mustStela(t, "", "cert", "--certs", folder, "--node", "1=a")
	c := newTestCluster(t, 1, "--certs", folder, "--auth", "required")
	c.Start(1)
	c.Eventually(check[0], func(ctx context.Context) error {
		return exec.CommandContext(ctx, "curl", check[1], check[2]+"://"+c.HTTP(1)+check[3]).Run()
	})
}
