package evolution

import (
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/schemas"
)

// sourcesOf splits a text at "---". Each part refers to all before it, and may start with its name and "=>".
func sourcesOf(texts string) (sources []schemas.Source) {
	var before []int
	for text := range strings.SplitSeq(texts, "---") {
		source := schemas.Source{Text: text, References: before}
		if name, rest, ok := strings.Cut(text, "=>"); ok {
			source.Name, source.Text = strings.TrimSpace(name), rest
		}
		before, sources = append(before, len(sources)), append(sources, source)
	}
	return sources
}

type failer interface {
	Helper()
	Fatalf(format string, arguments ...any)
}

func mustParse(t failer, format, texts string) schemas.Schema {
	t.Helper()
	s, err := Parse(format, sourcesOf(texts))
	if err != nil {
		t.Fatalf("parse %.2000s: %v", texts, err)
	}
	return s
}

// A change has the start of a reason for each direction, or "" if that direction is compatible.
type change struct{ name, before, after, backward, forward string }

func testChanges(t *testing.T, format string, changes []change) {
	t.Helper()
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			before, after := mustParse(t, format, c.before), mustParse(t, format, c.after)
			expect := func(direction string, reasons []string, want string) {
				got := strings.Join(reasons, "\n")
				if (got == "") != (want == "") || !strings.Contains("\n"+got, "\n"+want) {
					t.Errorf("%s: got %q, want %q", direction, got, want)
				}
			}
			expect("backward", after.CheckReads(before), c.backward)
			expect("forward", before.CheckReads(after), c.forward)
			expect("unchanged", after.CheckReads(mustParse(t, format, c.after)), "")
		})
	}
}

// testFingerprints expects equal fingerprints within each group, and different ones between groups.
func testFingerprints(t *testing.T, format string, groups [][]string) {
	t.Helper()
	seen := map[schemas.Fingerprint]string{}
	for _, group := range groups {
		first := mustParse(t, format, group[0]).Fingerprint()
		if other, ok := seen[first]; ok {
			t.Errorf("%s has the fingerprint of %s", group[0], other)
		}
		seen[first] = group[0]
		for _, text := range group[1:] {
			if mustParse(t, format, text).Fingerprint() != first {
				t.Errorf("%s has another fingerprint than %s", text, group[0])
			}
		}
	}
}

// testInvalid expects a part of the error for each text.
func testInvalid(t *testing.T, format string, wanted map[string]string) {
	t.Helper()
	for text, want := range wanted {
		s, err := Parse(format, sourcesOf(text))
		if err == nil {
			err = s.Flaw()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: got %v, want %q", text, err, want)
		}
	}
}
