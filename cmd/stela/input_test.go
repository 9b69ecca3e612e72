package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/text/encoding/unicode"

	"github.com/stela-db/stela/internal/testkit/bubble"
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

func TestSplitEvents(t *testing.T) {
	for _, test := range []struct{ text, want, fails string }{
		{text: "{\"n\": 1}\n\n[1, 2]\r\n", want: `{"n": 1}|[1, 2]`},
		{text: "[\n  {\"n\": 1},\n  {\"n\": 2}\n]\n", want: `{"n":1}|{"n":2}`},
		{text: "[{\"n\":1},\n{\"n\":2}]", want: `{"n":1}|{"n":2}`},
		{text: "{\n  \"n\": 1\n}\n{\n  \"n\": 2\n}\n", want: `{"n":1}|{"n":2}`},
		{text: "{\"n\":1}\n{\"n\":}\n", fails: "line 2, column 6"},
		{text: "{\"n\":1}\n{\"n\":", fails: "line 2, column 6"},
		{text: "hello\n", fails: "line 1, column 1"},
		{text: "{\"n\":1}\n{\"n\":\"\xe4\"}\n", fails: "standard input: line 2, column 7 is not UTF-8"},
		{text: "{\"n\":\"\ufffdä\"}\n", want: "{\"n\":\"\ufffdä\"}"},
		{text: "\n", want: ""},
		{text: "1\r[2]\r", want: "1|[2]"},
		{text: "\xff\xfe\x00\x001\x00\x00\x00", want: "1"},
		{text: "1\x002\x00", fails: "UTF-16"},
	} {
		got, err := splitEvents([]byte(test.text))
		if test.fails != "" {
			if err == nil || !strings.Contains(err.Error(), test.fails) {
				t.Errorf("%q: %v, want %s", test.text, err, test.fails)
			}
			continue
		}
		if joined := string(bytes.Join(got, []byte("|"))); err != nil || joined != test.want {
			t.Errorf("%q: %s, %v, want %s", test.text, joined, err, test.want)
		}
	}
}

// TestAppendedTextIsUTF8 checks that flags must be UTF-8, like standard input.
func TestAppendedTextIsUTF8(t *testing.T) {
	nobody := testport.Address(t)
	for flag, text := range map[string]string{
		"--data": "{\"n\":\"\xe4\"}", "--id": "\xe4", "--type": "\xff", "--source": "/\xc3", "--extension": "a=\xe4",
	} {
		checkCommandFails(t, []string{"stream", "append", "t", "k", "-d", "1", flag, text, "--http", nobody, "--timeout", "1s"}, flag, "is not UTF-8", "iconv")
	}
	c := streamAppend{data: []string{"\uFEFF{}", "\"ä\""}}
	events, err := c.events(t.Context())
	if err != nil || len(events) != 2 || string(events[0].Data) != "{}" || string(events[1].Data) != "\"ä\"" {
		t.Errorf("%v, %v", events, err)
	}
}

// TestHeadersInTheirForms checks repeated, binary and null headers.
func TestHeadersInTheirForms(t *testing.T) {
	headers, err := parseHeaders([]string{"x=1", "y=\xff=", "x=2", "z", "e="})
	if err != nil {
		t.Fatal(err)
	}
	record := &kgo.Record{Headers: headers}
	f, err := parseFormat("%h")
	if err != nil {
		t.Fatal(err)
	}
	if got := string(f.append(nil, record)); got != "x=1,y=\xff=,x=2,z,e=" {
		t.Errorf("%q", got)
	}
	if got := string(new(format).appendJSON(nil, record)); !strings.Contains(got, `"headers":{"e":"","x":["1","2"],"y":{"base64":"/z0="},"z":null}`) {
		t.Errorf("%s", got)
	}
	if _, err := parseHeaders([]string{"=1"}); err == nil {
		t.Error("a header without a name was taken")
	}
}

// TestInputs reads files in the encodings and formats that editors, spreadsheets and other tools write.
func TestInputs(t *testing.T) {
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

// TestSteadyPipe checks that lines of a steady pipe are sent while it is open, before it has a megabyte.
func TestSteadyPipe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		in, out := io.Pipe()
		start := time.Now()
		go func() {
			for range 600 { // a minute
				fmt.Fprintln(out, "line")
				time.Sleep(100 * time.Millisecond)
			}
			out.Close()
		}()
		var first time.Duration
		count := 0
		err := (&produce{}).lines(t.Context(), in, func(int, []byte) error {
			if count++; count == 1 {
				first = time.Since(start)
			}
			return nil
		})
		if err != nil || count != 600 || first > 2*time.Second {
			t.Errorf("the first of %d lines was sent after %s, %v", count, first, err)
		}
	})
}

// TestInterruptedPipe checks that lines that were read before Ctrl-C are sent.
func TestInterruptedPipe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		in, out := io.Pipe()
		defer out.Close()
		go func() {
			fmt.Fprint(out, "1\n2\n")
			time.Sleep(50 * time.Millisecond)
			interrupt()
			fmt.Fprint(out, "3\n") // the reader ends with the next line
		}()
		count := 0
		err := (&produce{}).lines(ctx, in, func(int, []byte) error { count++; return nil })
		if !errors.Is(err, context.Canceled) || count < 2 {
			t.Errorf("%d lines were sent, %v", count, err)
		}
	})
}

// TestRawLines checks that --raw keeps carriage returns.
func TestRawLines(t *testing.T) {
	for raw, want := range map[bool]string{false: "a|b|c", true: "a\r|b\r\r|c\r"} {
		var got []string
		err := (&produce{raw: raw}).lines(t.Context(), strings.NewReader("a\r\nb\r\r\nc\r"), func(_ int, text []byte) error {
			got = append(got, string(text))
			return nil
		})
		if joined := strings.Join(got, "|"); err != nil || joined != want {
			t.Errorf("raw %v: %q, %v, want %q", raw, joined, err, want)
		}
	}
}
