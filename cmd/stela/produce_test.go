package main

import (
	"strings"
	"testing"
)

func TestProduceLineSizes(t *testing.T) {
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

func TestLineLedger(t *testing.T) {
	var l lineLedger
	for i, result := range "++-+--++??-" { // stored, failed or without a result
		if l.begin(i + 1); result != '?' {
			l.end(i+1, result == '+')
		}
	}
	if got, want := l.String(), "stored only lines 1-2, 4, 7-8 and possibly lines 9-10"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
