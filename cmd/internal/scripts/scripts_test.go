package scripts

import (
	"bytes"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
)

func TestParse(t *testing.T) {
	for line, want := range map[string]string{
		"--topic a --list":                   "topic=a list=",
		"--topic=a=b --list":                 "topic=a=b list=",
		"--top a":                            "",
		"--topic a --under-rep":              "topic=a under-replicated-partitions=",
		"--list=x":                           "",
		"--topic":                            "",
		"list":                               "",
		"--config a=1 --config b=2 --create": "config=a=1 config=b=2 create=",
		"--zookeeper localhost --list":       "",
	} {
		c, err := topicsScript.parse(strings.Fields(line))
		if want == "" {
			if err == nil {
				t.Errorf("%s is accepted", line)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", line, err)
			continue
		}
		var got []string
		for _, o := range c.given {
			got = append(got, o.name+"="+o.value)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %s, wanted %s", line, got, want)
		}
	}
}

// TestOptions: each option is described once, and other names lead to an option.
func TestOptions(t *testing.T) {
	for _, s := range scripts() {
		seen := map[string]bool{}
		for _, o := range s.all() {
			if seen[o.name] {
				t.Errorf("%s has --%s twice", s.name, o.name)
			}
			seen[o.name] = true
			said := 0
			for _, text := range []string{o.help, o.refusal, o.alias} {
				if text != "" {
					said++
				}
			}
			if said != 1 {
				t.Errorf("%s --%s needs a help, a refusal or an alias", s.name, o.name)
			}
			if o.alias != "" {
				if to, err := s.option(o.alias); err != nil || to.alias != "" {
					t.Errorf("%s --%s is another name of %s: %v", s.name, o.name, o.alias, err)
				}
			}
		}
	}
}

func TestProperties(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.properties")
	text := "# comment\n! comment\n\n a = 1 \nb:2\nc 3\nlong=one,\\\n   two\\\\\ntab=\\t\\u00e9\nkey\\=x=y\nempty\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := readProperties(file, []string{"b=4=5", "d"})
	want := properties{"a": "1 ", "b": "4=5", "c": "3", "long": `one,two\`, "tab": "\té", "key=x": "y", "empty": "", "d": ""}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := got.parse(`a=\u12`); err == nil {
		t.Error("half a character is accepted")
	}
}

func TestJavaSyntax(t *testing.T) {
	for text, want := range map[string]properties{
		"a=${b}\nb=${HOME}${":         {"a": "${b}", "b": "${HOME}${"},
		"na\\\n  me \\\n = v\\":       {"name": "v"},
		"# ends in \\\na=1\\\n\nb=2":  {"a": "1", "b": "2"},
		"=====\na=\\\n #1":            {"a": "#1"},
		`a=\uD83D\uDE00\\ud83d\u00e9`: {"a": `😀\ud83dé`},
	} {
		got := properties{}
		if _, err := got.parse(text); err != nil || !maps.Equal(got, want) {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
	_, err := properties{}.parse("a=\\\n1\npassword=hush\\user")
	if err == nil || !strings.HasPrefix(err.Error(), "line 3: ") || strings.Contains(err.Error(), "hush") {
		t.Errorf("got %v", err)
	}
}

func TestUnescape(t *testing.T) {
	for text, want := range map[string]string{`\n`: "\n", "\r\n": "\r\n", " .": " .", `\|\u0001`: "|\x01"} {
		if got, err := unescape(text); err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestSecurity(t *testing.T) {
	login := `org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="a\"b;c";`
	s, err := properties{"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": login}.security()
	if err != nil || s.TLS == nil || s.User != "alice" || s.Password != `a"b;c` || s.Mechanism != "SCRAM-SHA-512" {
		t.Errorf("%+v, %v", s, err)
	}
	for _, bad := range []properties{
		{"security.protocol": "TLS"},
		{"security.protocol": "SASL_PLAINTEXT"},
		{"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"},
		{"security.protocol": "SSL", "ssl.truststore.location": "scripts_test.go"},
	} {
		if _, err := bad.security(); err == nil {
			t.Errorf("%v is accepted", bad)
		}
	}
}

func TestRecordFormat(t *testing.T) {
	r := &kgo.Record{
		Key: []byte{0, 0, 0, 0, 0, 0, 1, 0}, Value: []byte("v"), Partition: 2, Offset: 7, LeaderEpoch: 3, Timestamp: time.UnixMilli(1000),
		Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("1")}, {Key: "i"}},
	}
	for _, test := range [][2]string{
		{"--topic t", "v\n"},
		{"--property print.value=false", ""},
		{"--formatter kafka.tools.NoOpMessageFormatter", ""},
		{"--property print.key=true --key-deserializer org.apache.kafka.common.serialization.LongDeserializer", "256\tv\n"},
		{"--property print.headers=true --property null.literal=none --property line.separator=;", "h:1,i:none\tv;"},
		{"--property print.timestamp=true --property print.partition=true --property print.offset=true --property print.epoch=true --property key.separator=,", "CreateTime:1000,Partition:2,Offset:7,Epoch:3,v\n"},
	} {
		c, err := consoleConsumerScript.parse(strings.Fields(test[0]))
		if err != nil {
			t.Fatal(err)
		}
		f, err := newRecordFormat(c)
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if err := f.write(&out, r); err != nil || out.String() != test[1] {
			t.Errorf("%s: %q, %v", test[0], out.String(), err)
		}
	}
	if decode, err := newDecoder("IntegerDeserializer"); err != nil {
		t.Error(err)
	} else if _, err := decode([]byte("abc")); err == nil {
		t.Error("three bytes are accepted as an integer")
	}
}

func TestDurationsAndTimes(t *testing.T) {
	for text, want := range map[string]time.Duration{"PT1H": time.Hour, "P1DT2H3M4.5S": 26*time.Hour + 3*time.Minute + 4500*time.Millisecond, "-PT1S": -time.Second, "P": 0, "1h": 0, "PT": 0} {
		if got, err := parseDuration(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
	want := time.Date(2026, 11, 22, 10, 0, 0, 500_000_000, time.UTC)
	for _, text := range []string{"2026-11-22T10:00:00.500", "2026-11-22T10:00:00.500Z", "2026-11-22T11:00:00.500+01:00", "2026-11-22T11:00:00.500+0100", "2026-11-22T11:00:00.500+01"} {
		if got, err := parseDateTime(text); !got.Equal(want) {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
}

func TestHelpWidth(t *testing.T) {
	for _, s := range scripts() {
		var help strings.Builder
		s.help(&help)
		for line := range strings.Lines(help.String()) {
			if len(strings.TrimSuffix(line, "\n")) > command.HelpWidth {
				t.Errorf("%s: too wide: %s", s.name, line)
			}
		}
	}
}

// TestFloats: numbers are printed as Java does.
func TestFloats(t *testing.T) {
	for f, want := range map[float64]string{0: "0.0", 1024: "1024.0", 0.5: "0.5", 1e7: "1.0E7", 12345678: "1.2345678E7", 0.0001: "1.0E-4", -2.5: "-2.5", math.Inf(-1): "-Infinity"} {
		if got := formatFloat(f, 64); got != want {
			t.Errorf("%v: %s, wanted %s", f, got, want)
		}
	}
}

func TestEntities(t *testing.T) {
	for line, want := range map[string]int{
		"--topic orders": 1,
		"--entity-type users --entity-name a --entity-type clients --entity-default": 2,
		"--user a --client-defaults": 2,
		"--topic orders --broker 1":  0,
		"--entity-name orders":       0,
		"--broker one":               0,
		"--describe":                 0,
	} {
		c, err := configsScript.parse(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := c.entities(); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("%s: %+v, %v", line, got, err)
		}
	}
}

func TestPropertiesEncodings(t *testing.T) {
	name := filepath.Join(t.TempDir(), "client.properties")
	for text, want := range map[string]string{
		"# comment\ra=é\r": "é", "a=\xe9": "", "\xff\xfea\x00=\x00\xe9\x00": "é", `a=\ud83d\ude00`: "😀",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readProperties(name, nil); (err != nil) != (want == "") || got["a"] != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestUnescapeDropsNoBackslashSilently(t *testing.T) {
	if got, err := unescape(`a\`); err == nil {
		t.Errorf("a lone backslash at the end gives %q, want an error", got)
	}
	if got, err := unescape(`a\\`); err != nil || got != `a\` {
		t.Errorf("an escaped backslash at the end gives %q, %v", got, err)
	}
}
