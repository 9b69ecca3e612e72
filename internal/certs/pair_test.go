package certs

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFilesSavedByEditors(t *testing.T) {
	for name, save := range map[string]func(string) string{
		"byte-order mark and CRLF": func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
		"UTF-16":                   func(text string) string { return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00" },
		"comment in Latin-1":       func(text string) string { return "subject=Ren\xe9e\n" + text },
	} {
		folder := t.TempDir()
		if _, err := Create(folder, Set{Nodes: map[int32][]string{1: {"localhost"}}}); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{caFile, nodeFile(1)} {
			text, err := os.ReadFile(filepath.Join(folder, file))
			if err == nil {
				err = os.WriteFile(filepath.Join(folder, file), []byte(save(string(text))), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if _, err := OpenNode(folder, 1, slog.New(slog.DiscardHandler)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
