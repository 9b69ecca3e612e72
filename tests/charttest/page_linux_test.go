package charttest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestChartExample runs the commands with which docs/kubernetes.md begins.
func TestChartExample(t *testing.T) {
	if !isolate(t) {
		return
	}
	clone := filepath.Join(os.Getenv("STELA_CHART"), "../../..")
	page, err := os.ReadFile(filepath.Join(clone, "docs/kubernetes.md"))
	check(t, err)
	block := regexp.MustCompile("(?s)```sh\n(.*?)```").FindSubmatch(page)
	if block == nil {
		t.Fatal("the page has no commands")
	}
	check(t, os.Symlink(filepath.Join(clone, "packaging"), "packaging"))
	r := &release{kubelet: startKubelet(t)}
	for line := range strings.Lines(string(block[1])) {
		// The test's kubelet has no API that kubectl could call.
		if arguments, inPod := strings.CutPrefix(line, "kubectl exec stela-0 -- stela "); inPod {
			_, err := r.stela("stela-0", strings.Fields(arguments)...)
			check(t, err)
		} else {
			run(t, strings.ReplaceAll(line, "REPOSITORY:TAG", "stela:1"))
		}
	}
	r.settles(1, 2, 3)
}
