package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/displayonly"
	"github.com/stela-db/stela/tests/testcluster"
)

// exportAt returns an export of the key "k". A place is a partition, an offset, and the second that is
// both the record's time and its value.
func exportAt(partitions int, places ...[3]int) string {
	var text strings.Builder
	fmt.Fprintf(&text, `{"export":1,"topic":"","partitions":%d,"configs":{"retention.ms":"-1"}}`+"\n", partitions)
	for _, p := range places {
		fmt.Fprintf(&text, `{"partition":%d,"offset":%d,"time":"2020-01-01T00:00:%02d.000Z","key":"k","value":"%[3]d","headers":[]}`+"\n", p[0], p[1], p[2])
	}
	fmt.Fprintf(&text, `{"exported":%d}`+"\n", len(places))
	return text.String()
}

func testImportKeepsOffsets(_ *testing.T, s *shell) {
	places := [][3]int{{0, 5, 1}, {0, 9, 2}, {0, 20, 3}, {0, 30, 4}}
	s.expect(0, exportAt(1, places[:2]...), "topic import sparse", "imported 2")
	s.wantExport("sparse", exportAt(1, places[:2]...))
	s.expect(0, exportAt(1, places[:3]...), "topic import sparse", "imported 1 already there 2", "other offsets")
	s.expect(0, exportAt(1, places...), "topic import sparse", "imported 1 already there 3")
}

// The node rejects the key of the last record, which leaves the import unfinished.
func testImportResumesAClosedTopic(_ *testing.T, s *shell) {
	lines := `{"key":"k","value":"first"}` + fmt.Sprintf(`{"key":"%0300000d","value":"v"}`, 0)
	for range 2 {
		s.expect(1, lines, "topic import halfway -p 1 -c eventstore.enable=true", "unfinished", "key of 300000 bytes")
		s.expect(0, "", "topic export halfway", `"retention.ms":"-1"}}`, `{"exported":1}`)
	}
	s.expect(1, "early\n", "produce halfway", "is closed")
	s.expect(1, "", "stream append halfway k -d 1", "is closed")
	s.expect(1, `{"value":"other"}`, "topic import halfway --append", "another source")
}

func testImportKeepsTheOrderOfKeys(_ *testing.T, s *shell) {
	// The key has moved from partition 1 to 0 and back, and two of its producers' clocks differ.
	grown := exportAt(2, [3]int{0, 0, 4}, [3]int{0, 1, 3}, [3]int{1, 0, 1}, [3]int{1, 1, 5})
	for _, target := range []string{"joined -c eventstore.enable=true", "widened -p 5"} {
		s.expect(0, grown, "topic import "+target, "imported 4")
		s.expect(0, grown, "topic import "+target, "imported 0")
		s.expect(0, "", "consume --from-beginning --exit "+strings.Fields(target)[0], "1 4 3 5")
	}
	s.expect(1, exportAt(2, [3]int{0, 0, 1}, [3]int{1, 0, 1}), "topic import unclear -p 3", "no clear order")
	s.expect(1, exportAt(2, [3]int{0, 0, 3}, [3]int{0, 1, 1}, [3]int{1, 0, 2}), "topic import unclear -p 3", "no clear order")
	s.expect(1, "", "topic describe unclear")
}

func testAppendGoesByIdentity(_ *testing.T, s *shell) {
	export := exportAt(2, [3]int{0, 0, 1}, [3]int{1, 0, 2})
	s.expect(0, export, "topic import growing")
	s.expect(0, "", "topic alter growing -p 3")
	const kcat = `{"topic":"t","partition":0,"offset":3,"tstype":"create","ts":1000,"broker":1,"headers":["a","1","b",null],"key":null,"payload":"v"}`
	for input, counts := range map[string][]int{export: {0}, kcat: {1, 0}, `{"value":"off"}`: {1, 1}, `{"value":"v","headers":{"ce_id":"1"}}`: {1, 0}} {
		for _, count := range counts {
			s.expect(0, input, "topic import growing --append", fmt.Sprint("imported ", count))
		}
	}
	s.expect(0, "", "topic export growing", `00:01.000Z","key":null,"value":"v","headers":[{"name":"a","value":"1"},{"name":"b","value":null}]`)
}

func testAppendUnderLogAppendTime(_ *testing.T, s *shell) {
	const monday = `{"offset":0,"timestamp":1,"value":"off"} {"offset":7,"timestamp":2,"value":"on"}`
	const tuesday = `{"offset":8,"timestamp":3,"value":"off"}`
	s.expect(0, "", "topic create lamp -p 1 -c message.timestamp.type=LogAppendTime -c retention.ms=-1")
	s.expect(0, monday, "topic import lamp --append", "imported 2")
	s.expect(0, monday, "topic import lamp --append --skip-equal", "imported 0")
	s.expect(0, s.exported("lamp"), "topic import lamp --append", "imported 0")
	s.expect(1, tuesday, "topic import lamp --append", "nothing was imported", "CreateTime")
	s.expect(0, "", "topic alter lamp -c message.timestamp.type=CreateTime")
	s.expect(0, tuesday, "topic import lamp --append", "imported 1")
	s.expect(0, "", "topic alter lamp -c message.timestamp.type=LogAppendTime")
	s.expect(0, tuesday, "topic import lamp --append", "imported 0")
}

func TestTopicRestoreKeepsGroupsAndQueues(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	export := exportAt(1, [3]int{0, 5, 1}, [3]int{0, 9, 2}, [3]int{0, 20, 3})
	s.expect(0, export, "topic import jobs")
	s.expect(0, "", "group seek billing --topic jobs --to 10")
	s.expect(0, "", "queue create workers --topic jobs -c share.delivery.count.limit=7")
	s.expect(0, "", "queue receive workers -n 1", "1")
	s.expect(0, "", "backup create "+location)
	advice := regexp.MustCompile(`--with-groups --at \S+`).FindString(s.expect(0, "", "topic restore jobs --from "+location))
	s.expect(0, "", "queue delete workers --yes")
	s.expect(0, "", "topic delete jobs --yes")

	restore := "topic restore jobs --as jobs --with-groups --from " + location
	s.expect(0, "", restore, "billing, workers")
	s.wantExport("jobs", export)
	s.expect(0, "", "queue describe workers", "share.delivery.count.limit 7")
	for line, want := range map[string]string{"queue receive workers -n 1 -o json": "9", "consume jobs --group billing -n 1 -o json": "20"} {
		if got := s.expect(0, "", line); !regexp.MustCompile(`"offset": ?` + want).MatchString(got) {
			t.Errorf("%s does not continue at offset %s: %s", line, want, got)
		}
	}
	s.expect(0, "", restore, "imported 0", `group "billing" already has`, `queue "workers" already has`)
	s.expect(0, "", "topic restore jobs --from "+location+" "+advice, "imported 0", "billing, workers")
}

// A service commits its offsets itself, and usually keeps running while one of its inputs is restored.
func TestTopicRestoreLeavesOutTheGroupsOfServices(t *testing.T) {
	c := testcluster.Embedded(t, 1)
	s, location := shellAt(t, c), t.TempDir()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	s.expect(0, exportAt(1, [3]int{0, 5, 1}), "topic import jobs")
	s.expect(0, "", "group seek billing --topic jobs --to 5")
	var shown kadm.Offsets
	shown.Add(kadm.Offset{Topic: "jobs", At: 5, LeaderEpoch: -1, Metadata: displayonly.Metadata})
	if err := kadm.NewClient(cl).CommitAllOffsets(t.Context(), "payment.payments", shown); err != nil {
		t.Fatal(err)
	}
	s.expect(0, "", "backup create "+location)
	if got := s.expect(0, "", "topic restore jobs --with-groups --from "+location, "billing"); strings.Contains(got, "payment") {
		t.Errorf("the restore has changed the group of a service: %s", got)
	}
}
