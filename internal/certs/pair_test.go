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
		"comment":                  func(text string) string { return "subject=Renée\n" + text },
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

func TestFileThatIsNotText(t *testing.T) {
	name := filepath.Join(t.TempDir(), "ca.cer")
	if err := os.WriteFile(name, []byte("\x30\x82\x01\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := readCAs(name); err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "as UTF-8 (see line 1); it must be in PEM format") {
		t.Errorf("got %v", err)
	}
}
