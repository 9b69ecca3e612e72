package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestDocumentedReadinessCheck runs the check of the rolling upgrade against a node that is set up
// like the three machines on the same page.
func TestDocumentedReadinessCheck(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	check := regexp.MustCompile(`(?m)^until (curl .*); do`).FindSubmatch(page)
	if check == nil {
		t.Fatal("the page has no loop that waits for a node")
	}
	folder := filepath.Join(t.TempDir(), "certs")
	mustStela(t, "", "cert", "--certs", folder, "--node", "1=a")
	c := newTestCluster(t, 1, "--certs", folder, "--auth", "required")
	c.start(1)
	args := strings.Fields(strings.Replace(string(check[1]), defaultHTTP, c.http(1), 1))
	c.Eventually(string(check[1]), func(ctx context.Context) error { return exec.CommandContext(ctx, args[0], args[1:]...).Run() })
}
