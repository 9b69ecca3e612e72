package cloudevents

import "testing"

// The shortcut for times in UTC must accept nothing that the grammar rejects.
func FuzzParseTime(f *testing.F) {
	for _, text := range []string{
		"2026-01-31T10:00:00Z", "2026-01-31T10:00:00.5Z", "2026-01-31T10:00:00,5Z", "2026-01-31T1:00:00.5Z", "2026-01-31T10:00:00.Z",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, ok := ParseTime(text); ok && !timeSyntax.MatchString(text) {
			t.Errorf("%q is accepted", text)
		}
	})
}
