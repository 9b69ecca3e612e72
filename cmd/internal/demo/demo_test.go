package demo

import (
	"errors"
	"strings"
	"testing"
)

func TestWrap(t *testing.T) {
	for text, want := range map[string][]string{
		"":                     {""},
		"one two three":        {"one two", "three"},
		"averyverylongword ab": {"averyverylongword", "ab"},
	} {
		got := wrap(text, 8)
		if strings.Join(got, "|") != strings.Join(want, "|") {
			t.Errorf("%q wrapped to %q", text, got)
		}
	}
}

// Ctrl-C is an error with --exit only.
func TestDemoInterrupted(t *testing.T) {
	cause := errors.New("context cancelled")
	if err := (&demo{}).exitError(true, cause); err != nil {
		t.Errorf("a spectator who left: %v", err)
	}
	if err := (&demo{Exit: true}).exitError(true, cause); err == nil {
		t.Error("an interrupted demo with --exit reports success")
	}
}
