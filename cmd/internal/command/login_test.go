package command

import (
	"os"
	"path/filepath"
	"testing"
)

func TestToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("one\n")
	environment := map[string]string{"STELA_TOKEN": "other", "STELA_PASSWORD": "secret"}
	getenv := func(name string) (string, bool) {
		value, ok := environment[name]
		return value, ok
	}
	for _, test := range []struct {
		login Login
		want  string
	}{
		{Login{TokenFile: file, Mechanism: "SCRAM-SHA-256"}, "one"},
		{Login{Mechanism: "SCRAM-SHA-256"}, "other"},
		{Login{User: "alice"}, ""},
	} {
		s, err := test.login.Security("STELA_", getenv)
		if err != nil {
			t.Fatal(err)
		}
		if test.want == "" {
			if s.Token != nil || s.Password != "secret" {
				t.Errorf("%+v does not log in with the password", test.login)
			}
			continue
		}
		if got, err := s.Token(t.Context()); got != test.want || err != nil || s.Mechanism != "" {
			t.Errorf("%+v: token %q, %v", test.login, got, err)
		}
	}
	login := Login{TokenFile: file}
	s, err := login.Security("STELA_", getenv)
	if err != nil {
		t.Fatal(err)
	}
	write("two\n")
	if got, err := s.Token(t.Context()); got != "two" || err != nil {
		t.Errorf("after the file was replaced: %q, %v", got, err)
	}
	write("\n")
	if _, err := login.Security("STELA_", getenv); err == nil {
		t.Error("an empty file is accepted")
	}
}

func TestReadSecret(t *testing.T) {
	name := filepath.Join(t.TempDir(), "secret")
	for text, want := range map[string]string{"\ufeffsé\r\n": "sé", "sé\rrest": "sé", "\xff\xfes\x00\xe9\x00\r\x00\n\x00": "sé", "s\xe9\n": ""} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadSecret(name); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}
