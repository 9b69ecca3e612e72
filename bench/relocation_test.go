package bench

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFilesRatioIsThatOfTheLargestNode(t *testing.T) {
	c := &Cluster{Nodes: []*Node{{Data: t.TempDir()}, {Data: t.TempDir()}}}
	for i, n := range c.Nodes {
		if err := os.Mkdir(filepath.Join(n.Data, "log"), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"identity", "log/segment"} {
			if err := os.WriteFile(filepath.Join(n.Data, name), make([]byte, 300/(i+1)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	r := &run{config: Config{DataBytes: 1000}}
	if ratio, err := r.filesRatio(c)(t.Context()); err != nil || ratio != 3 {
		t.Errorf("600 bytes of files for 200 of live records: ratio %g, %v", ratio, err)
	}
}
