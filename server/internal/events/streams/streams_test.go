package streams

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

func TestVersionsRoundTrip(t *testing.T) {
	type version struct {
		Partition record.Partition
		Key       string
		Version   int64
		Offset    record.Offset
		ID        EventID
	}
	want := []version{{7, "a", 0, 100, EventID{1}}, {7, "", 1 << 40, 103, EventID{}}, {7, "long key", 3, 1 << 20, EventID{2}}}
	command := AppendVersionsHeader(nil, 7, 100)
	for _, v := range want {
		command = AppendVersion(command, []byte(v.Key), v.Version, int32(v.Offset-100), v.ID)
	}
	var got []version
	err := VisitVersions(command, func(p record.Partition, key []byte, number int64, offset record.Offset, id EventID) error {
		got = append(got, version{p, string(key), number, offset, id})
		return nil
	})
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("%v\n%s", err, diff)
	}
	for cut := range command {
		if cut >= versionsHeaderBytes && cut < len(command) {
			_ = VisitVersions(command[:cut], func(record.Partition, []byte, int64, record.Offset, EventID) error { return nil })
		}
	}
}

func TestPartitionFor(t *testing.T) {
	for key, want := range map[string]uint32{ // of Kafka's Utils.murmur2
		"21": uint32(0x100000000 - 973932308), "foobar": uint32(0x100000000 - 790332482), "a-little-bit-long-string": uint32(0x100000000 - 985981536),
		"a-little-bit-longer-string": uint32(0x100000000 - 1486304829), "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8": uint32(0x100000000 - 58897971),
		"abc": 479470107,
	} {
		if got := murmur2([]byte(key)); got != want {
			t.Errorf("murmur2(%q) = %d, want %d", key, int32(got), int32(want))
		}
	}
}

func TestParseExpected(t *testing.T) {
	for text, want := range map[string]Expected{"any": ExpectAny, "none": ExpectNone, "exists": ExpectExists, "0": 0, "17": 17} {
		if got, err := ParseExpected(text); err != nil || got != want || got.String() != text {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "-1", "+1", "1.5", "Any", "99999999999999999999"} {
		if _, err := ParseExpected(text); !errors.Is(err, apierr.ErrInvalidRequest) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestConflictNamesItsCause(t *testing.T) {
	for conflict, want := range map[*ConflictError]string{
		{Expected: ExpectAny, Actual: 0}:     "some of these ids",
		{Expected: ExpectExists, Actual: -1}: "the stream is at -1",
		{Expected: ExpectNone, Actual: 0}:    "the stream is at 0",
	} {
		if got := conflict.Error(); !strings.Contains(got, want) {
			t.Errorf("%s at version %d: got %q, want %q in it", conflict.Expected, conflict.Actual, got, want)
		}
	}
}
