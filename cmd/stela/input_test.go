package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/text/encoding/unicode"

	"github.com/stela-db/stela/internal/testkit/testport"
)

func utf16Of(t *testing.T, text string, order unicode.Endianness, mark unicode.BOMPolicy) string {
	t.Helper()
	encoded, err := unicode.UTF16(order, mark).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return encoded
}

// TestAppendedTextIsUTF8 checks that flags must be UTF-8, like standard input.
func TestAppendedTextIsUTF8(t *testing.T) {
	nobody := testport.Address(t)
	for flag, text := range map[string]string{
		"--data": "{\"n\":\"\xe4\"}", "--id": "\xe4", "--type": "\xff", "--source": "/\xc3", "--extension": "a=\xe4",
	} {
		checkCommandFails(t, []string{"stream", "append", "t", "k", "-d", "1", flag, text, "--http", nobody, "--timeout", "1s"}, flag, "is not UTF-8", "switch the terminal")
	}
}

// TestInputs reads files in the encodings and formats that editors, spreadsheets and other tools write.
func TestInputs(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	at := []string{"-b", c.Kafka(1), "--http", c.HTTP(1)}
	const text = "ä:1\nb:2\n"
	for i, test := range []struct {
		input, want, fails string
		args               []string
	}{
		{input: text, want: "ä=1 b=2"},
		{input: "\ufeff" + text, want: "ä=1 b=2"},
		{input: strings.ReplaceAll(text, "\n", "\r\n"), want: "ä=1 b=2"},
		{input: utf16Of(t, text, unicode.LittleEndian, unicode.UseBOM), want: "ä=1 b=2"},
		{input: utf16Of(t, text, unicode.BigEndian, unicode.UseBOM), want: "ä=1 b=2"},
		{input: utf16Of(t, "a:1\n", unicode.LittleEndian, unicode.IgnoreBOM), fails: "UTF-16"},
		{input: "a\x00\x00\x00:\x00\x00\x00", fails: "save it as UTF-8"},
		{input: "\xff\xfe\x00\x00a\x00\x00\x00:\x00\x00\x00", fails: "save it as UTF-8"},
		{input: "\x00\x00\x00\x00\x01:\xff\x00\xe9\n", want: "\x00\x00\x00\x00\x01=\xff\x00\xe9"},
		{input: strings.ReplaceAll(text, "\n", "\r"), want: "ä=1 b=2"},
		{input: "\ufeffä:1\n\ufeffb:2\n", want: "ä=1 b=2"},
		{input: "\nä:1\n\nb:2\n\n", want: "ä=1 b=2"},
		{input: "ä:1\nb\n", fails: `line 2 has no key separator ":"`},
		{input: "[\n{\"a\":1},\n{\"a\":2}\n]\n", fails: "JSON array"},
		{input: "\ufeffa:1\n", want: "\ufeffa=1", args: []string{"--raw"}},
	} {
		for _, way := range []string{"pipe", "file"} {
			topic := fmt.Sprintf("t%d-%s", i, way)
			mustStela(t, "", append([]string{"topic", "create", topic, "-p", "1"}, at...)...)
			args := append(append([]string{"produce", topic, "-k", ":"}, test.args...), at...)
			var problems string
			var status int
			if way == "pipe" {
				_, problems, status = stela(t, test.input, args...)
			} else {
				path := filepath.Join(t.TempDir(), "input")
				if err := os.WriteFile(path, []byte(test.input), 0o600); err != nil {
					t.Fatal(err)
				}
				file, err := os.Open(path)
				if err != nil {
					t.Fatal(err)
				}
				_, problems, status = stelaFrom(t, file, args...)
				file.Close()
			}
			if (status != 0) != (test.fails != "") || !strings.Contains(problems, test.fails) {
				t.Errorf("%q by %s: status %d, %s", test.input, way, status, problems)
			}
			got := strings.TrimSpace(mustStela(t, "", append([]string{"consume", topic, "--from-beginning", "--exit", "-f", `%k=%v `}, at...)...))
			if want := test.want; test.fails == "" && got != want || test.fails != "" && got != "" {
				t.Errorf("%q by %s: %q was stored, want %q", test.input, way, got, want)
			}
		}
	}
}

func deleteBefore(t *testing.T, cl *kgo.Client, topic string, offset int64) {
	t.Helper()
	responses, err := kadm.NewClient(cl).DeleteRecords(t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: offset}}})
	if err == nil {
		err = responses.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestGroupBelowLogStart checks that 'consume --exit' does not wait for deleted records, and that they do not count as lag.
func TestGroupBelowLogStart(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	at := []string{"-b", c.Kafka(1), "--http", c.HTTP(1)}
	run := func(input string, args ...string) string {
		t.Helper()
		return mustStela(t, input, append(args, at...)...)
	}
	run("1\n2\n3\n4\n", "produce", "t")
	run("", "consume", "t", "-g", "g", "-n", "1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	deleteBefore(t, cl, "t", 3)
	if out := run("", "group", "describe", "g", "-o", "json"); !strings.Contains(out, `"totalLag": 1`) || !strings.Contains(out, `"lag": 1`) {
		t.Errorf("one record is left to read:\n%s", out)
	}
	if got := run("", "consume", "t", "-g", "g", "--exit"); got != "4\n" {
		t.Errorf("%q, want what is left", got)
	}
	run("", "group", "seek", "g", "--to", "start")
	run("5\n", "produce", "t")
	deleteBefore(t, cl, "t", 5)
	if got := run("", "consume", "t", "-g", "g", "--exit"); got != "" {
		t.Errorf("%q of an empty topic", got)
	}
	if _, problems, status := stela(t, "", append([]string{"replay", "t", "--to", "t:2"}, at...)...); status == 0 || !strings.Contains(problems, "log starts at offset 5") {
		t.Errorf("replay to a deleted offset: status %d, %s", status, problems)
	}
}
