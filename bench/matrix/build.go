package matrix

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
)

// build compiles an architecture's programs with a change, which may be empty, and returns their
// directory. The forms of an architecture share the result.
func (r *runner) build(ctx context.Context, a *architecture, c change) (string, error) {
	dir := filepath.Join(r.dir, "bin", a.name+"-"+c.name)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	programs := slices.Concat(a.programs, c.programs)
	if c.name == "" {
		programs = append(programs, a.provider)
		r.Progress("build " + a.name)
	} else {
		r.Progress("build " + a.name + " with the change to " + c.name)
	}
	overlay, err := writeOverlay(r.Source, dir, c)
	if err != nil {
		return "", err
	}
	// Without a build ID and a commit, two binaries differ only if their code does.
	args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", "-overlay", overlay, "-o", dir}
	for _, p := range programs {
		args = append(args, "./"+p.dir)
	}
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env = r.Source, append(os.Environ(), "CGO_ENABLED=0", "GOTMPDIR="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w: %s", a.name, err, bytes.TrimSpace(out))
	}
	return dir, nil
}

// writeOverlay writes the changed files to dir, and returns the file for go build -overlay.
func writeOverlay(source, dir string, c change) (string, error) {
	files, err := c.apply(source)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for file, text := range files {
		changed := filepath.Join(dir, strconv.Itoa(len(replace))+".txt")
		if err := os.WriteFile(changed, []byte(text), 0o644); err != nil {
			return "", err
		}
		replace[file] = changed
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o644)
}

// differing returns the programs whose binaries differ between two directories, and their new size.
func differing(programs []program, oldDir, newDir string) (changed []program, size int, err error) {
	for _, p := range programs {
		before, err := os.ReadFile(filepath.Join(oldDir, p.name()))
		if err != nil {
			return nil, 0, err
		}
		after, err := os.ReadFile(filepath.Join(newDir, p.name()))
		if err != nil {
			return nil, 0, err
		}
		if !bytes.Equal(before, after) {
			changed, size = append(changed, p), size+len(after)
		}
	}
	return changed, size, nil
}
