package main

import (
	"strings"
	"testing"
)

func TestProduceLineSizes(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	large := strings.Repeat("x", 2_000_000) + "\n"
	runSteps(t, c, []commandStep{
		{line: "topic create big -c max.message.bytes=8000000"},
		{line: "topic create usual"},
		{line: "topic create tiny -c max.message.bytes=2000"},
		{line: "produce big", stdin: "a\n" + large + "b\n"},
		{line: `consume big --from-beginning --exit -f %o%v`, out: []string{"0a1xxx", "xxx2b"}},
		{line: "produce usual", stdin: "a\nb\n" + large + "c\n", fails: "stored only lines 1-2: produce line 3 to usual: MESSAGE_TOO_LARGE"},
		{line: "produce usual", stdin: large, fails: "stored no lines: produce line 1"},
		{line: "replay usual -q --count", out: []string{"2\n"}},
		{line: "produce usual -z zstd", stdin: large},
		{line: "produce tiny", stdin: strings.Repeat("a short line\n", 1000)},
		{line: "replay tiny -q --count", out: []string{"1000\n"}},
	})
}

func TestProduceKey(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.env["STELA_KEY"] = "meant for something else"
	s.expect(0, "", "topic create t --partitions 1")
	var stored []string
	for _, test := range []struct{ flags, line, stored, warning string }{
		{"--key 42", `{"order":42}`, `42>{"order":42}`, ""},
		{"", "plain", ">plain", ""},
		{"-k :", "a:1", "a>1", ""},
		{"-k |", `{"a":1}|{"b":2}`, `{"a":1}>{"b":2}`, ""},
		{"-k 42", `{"order":42}`, `{"order":>}`, "write --key instead"},
		{"-k Zoë", "hi,Zoë!", "hi,>!", "write --key instead"},
		{"-k :", `{"a":1}`, `{"a">1}`, "cuts apart"},
	} {
		if said := s.expect(0, test.line+"\n", "produce t "+test.flags, test.warning); test.warning == "" && said != "" {
			t.Errorf("%s: %s", test.flags, said)
		}
		stored = append(stored, test.stored)
	}
	s.expect(0, "", "consume t --from-beginning --exit -f %k>%v;", strings.Join(stored, ";"))
	s.expect(1, "hello\n", "produce t -k user-7", "write --key instead", "no key separator")
	s.expect(2, "a:1\n", "produce t --key a -k :", "one of the two")
	s.expect(2, "a\n", "produce t --key=", "is empty")
}
