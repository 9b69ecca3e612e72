package main

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

func TestContextCommandsKeepTheUsersFile(t *testing.T) {
	const (
		dev    = "contexts:\n  dev: &d\n    brokers: ['127.0.0.1:1'] # the laptop\n    http: ['127.0.0.1:2']\n"
		prod   = "--- # from the team\ncontexts:\n\n   prod: {}\n"
		copied = "  copy:\n    <<: *d\n"
	)
	for _, test := range []struct{ file, line, want, fails string }{
		{file: dev + prod, line: "use prod", want: dev + "current: prod\n" + prod},
		{file: "# mine\n---\ncurrent: dev # mostly\n" + dev + copied, line: "use copy", want: "# mine\n---\ncurrent: copy # mostly\n" + dev + copied},
		{file: "# mine\ncurrent: dev\n" + dev, line: "use none", want: dev + "# mine\n"},
		{file: dev + prod, line: "delete prod", want: dev + "--- # from the team\ncontexts: {}\n"},
		{file: dev + prod, line: "set dev --user ada", want: dev + "    user: ada\n" + prod},
		{file: dev + copied, line: "set dev --user ada", fails: "edit the file by hand"},
		{file: dev + copied, line: "delete dev", fails: "edit the file by hand"},
		{file: dev + "---\n" + dev, line: "use dev", fails: `"dev" twice`},
	} {
		s := newShell(t)
		if err := os.MkdirAll(s.env["HOME"]+"/.config/stela", 0o700); err != nil {
			t.Fatal(err)
		}
		path := s.write(".config/stela/contexts.yaml", test.file)
		output, status := s.run("", "context "+test.line)
		got, _ := os.ReadFile(path)
		if want := cmp.Or(test.want, test.file); string(got) != want || (status != 0) != (test.fails != "") || !strings.Contains(output, test.fails) {
			t.Errorf("context %s: %s\ngot:\n%s\nwant:\n%s", test.line, output, got, want)
		}
	}
}

func TestContextAddressesNeedNoList(t *testing.T) {
	for written, want := range map[string]string{
		"a:1": "a:1", "a:1,b:2": "a:1,b:2", "a:1, b:2": "a:1,b:2", "['a:1,b:2']": "a:1,b:2", "'[::1]:1'": "[::1]:1", "\n      - a:1": "a:1",
	} {
		s := newShell(t)
		if err := os.MkdirAll(s.env["HOME"]+"/.config/stela", 0o700); err != nil {
			t.Fatal(err)
		}
		path := s.write(".config/stela/contexts.yaml", "contexts:\n  dev:\n    brokers: "+written+"\n    http: "+written+"\n    gateway: [g:3]\n")
		s.expect(0, "", "context list", "dev "+want+" "+want)
		s.expect(0, "", "context set dev --http c:4", "http c:4", "gateway g:3")
		if text, _ := os.ReadFile(path); !strings.Contains(string(text), written) {
			t.Errorf("the brokers are rewritten:\n%s", text)
		}
	}
}
