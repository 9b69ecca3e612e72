package scripts

import (
	"bufio"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPartitionsFileWithRepeatedMember(t *testing.T) {
	file := filepath.Join(t.TempDir(), "offsets.json")
	for _, rest := range []string{`,"offset":1,"offset":-1}]}`, `,"Topic":"u"}]}`, `}],"partitions":[{"topic":"u","partition":0}]}`} {
		if err := os.WriteFile(file, []byte(`{"partitions":[{"topic":"t","partition":0`+rest), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readPartitions(file); err == nil || !strings.Contains(err.Error(), "given twice") {
			t.Errorf("%s: %v", rest, err)
		}
	}
}

func TestProducerLineEndings(t *testing.T) {
	for _, text := range []string{"a\r\rb\r", "a\r\n\r\nb\r\n", "a\n\rb"} {
		r := &lineReader{in: bufio.NewReader(strings.NewReader(text))}
		var got []string
		for record, _ := r.next(); record != nil; record, _ = r.next() {
			got = append(got, string(record.Value))
		}
		if !slices.Equal(got, []string{"a", "", "b"}) {
			t.Errorf("%q: got %q", text, got)
		}
	}
}
