package transfer

import (
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

func withCluster(t *testing.T, test func(t *testing.T, c *Cluster, notes *strings.Builder)) {
	bubble.Test(t, func(t *testing.T) {
		config := testcluster.NewVirtual(t, 1).ClientConfig()
		library, err := client.New(config)
		if err != nil {
			t.Fatal(err)
		}
		defer library.Close()
		kafka, err := kgo.NewClient(kgo.SeedBrokers(config.Brokers...), kgo.Dialer(config.Dial))
		if err != nil {
			t.Fatal(err)
		}
		defer kafka.Close()
		notes := &strings.Builder{}
		note := func(format string, args ...any) { fmt.Fprintf(notes, format+"\n", args...) }
		test(t, &Cluster{Library: library, Kafka: kafka, Progress: func(string, int64, int64) {}, Note: note}, notes)
	})
}

func sourceOf(text string) Source {
	return File(io.NewSectionReader(strings.NewReader(text), 0, int64(len(text))), false)
}

// kcatDump returns what 'kcat -J' prints for the keys 0 to 11, which take turns in the partitions.
func kcatDump(topic string, partitions ...int32) (text string) {
	for i := range 12 {
		text += fmt.Sprintf(`{"topic":%q,"partition":%d,"offset":%d,"tstype":"create","ts":1000,"broker":1,"headers":["h","1"],"key":"%[3]d","payload":"v"}`+"\n",
			topic, partitions[i%len(partitions)], i)
	}
	return text
}

// checkPartitions compares the partitions of kcatDump's keys with those in turns, or with their hashes if that is nil.
func checkPartitions(t *testing.T, c *Cluster, topic string, turns []int32) {
	t.Helper()
	ends, err := c.Library.EndOffsets(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	got, want := make([]int32, 12), make([]int32, 12)
	for i := range want {
		if got[i], want[i] = -1, client.PartitionOf(fmt.Sprint(i), int32(len(ends[topic]))); turns != nil {
			want[i] = turns[i%len(turns)]
		}
	}
	err = c.read(t.Context(), topic, ends, func(r *recordline.Record) error {
		var key int
		_, err := fmt.Sscan(string(r.Key), &key)
		if got[key] = r.Partition; string(r.Value) != "v" || r.Timestamp != 1000 || len(r.Headers) != 1 {
			t.Errorf("%s has the record %s", topic, r.Append(nil))
		}
		return err
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%s has its keys in the partitions %v, want %v: %v", topic, got, want, err)
	}
}

func TestKeysKeepTheirPartitionsOrTheImportSaysSo(t *testing.T) {
	withCluster(t, func(t *testing.T, c *Cluster, notes *strings.Builder) {
		all, some := []int32{0, 1, 2}, []int32{0, 2}
		if err := c.Library.CreateTopics(t.Context(), client.Topic{Name: "existing", Partitions: 3, Configs: map[string]string{"retention.ms": "-1"}}); err != nil {
			t.Fatal(err)
		}
		for _, test := range []struct {
			topic, input string
			partitions   int32
			eventStore   bool
			want         []int32
		}{
			{"same", kcatDump("t", all...), 3, false, all},
			{"existing", kcatDump("t", all...), 0, false, all},
			{"more", kcatDump("t", all...), 4, false, nil},
			{"fewer", kcatDump("t", all...), 2, false, nil},
			{"sparse", kcatDump("t", some...), 3, false, nil},
			{"sparse-without-offsets", regexp.MustCompile(`"offset":\d+,`).ReplaceAllString(kcatDump("t", some...), ""), 3, false, some},
			{"two-topics", kcatDump("t", 0, 1) + kcatDump("u", 2), 3, false, nil},
			{"events", kcatDump("t", all...), 3, true, nil},
		} {
			request := Request{Topic: test.topic, Source: sourceOf(test.input), Partitions: test.partitions}
			if test.eventStore {
				request.Configs = map[string]string{"eventstore.enable": "true"}
			}
			notes.Reset()
			for range 2 {
				if _, err := c.Import(t.Context(), request); err != nil {
					t.Fatalf("%s: %v", test.topic, err)
				}
			}
			checkPartitions(t, c, test.topic, test.want)
			if said := strings.Count(notes.String(), "keys have moved"); said > 1 || (said == 1) != (test.want == nil) {
				t.Errorf("%s: the notes are %q", test.topic, notes)
			}
		}
	})
}

// crcTurns returns the partitions in which librdkafka puts kcatDump's keys.
func crcTurns(partitions uint32) (turns []int32) {
	for i := range 12 {
		turns = append(turns, int32(crc32.ChecksumIEEE(fmt.Append(nil, i))%partitions))
	}
	return turns
}

func TestSmallDumpsKeepTheirPartitions(t *testing.T) {
	withCluster(t, func(t *testing.T, c *Cluster, notes *strings.Builder) {
		// No dump has records from all of the partitions.
		turns := crcTurns(16)
		for line := range strings.Lines(kcatDump("t", turns...)) {
			request := Request{Topic: "copy", Source: sourceOf(line), Partitions: 16, Append: true}
			if _, err := c.Import(t.Context(), request); err != nil {
				t.Fatal(err)
			}
		}
		if checkPartitions(t, c, "copy", turns); strings.Contains(notes.String(), "keys have moved") {
			t.Errorf("the notes are %q", notes)
		}
		if _, err := c.Import(t.Context(), Request{Topic: "more", Source: sourceOf(kcatDump("t", turns...)), Partitions: 17}); err != nil {
			t.Fatal(err)
		}
		checkPartitions(t, c, "more", nil)
	})
}

func TestDumpFollowsTheHashedKeysOfTheTopic(t *testing.T) {
	withCluster(t, func(t *testing.T, c *Cluster, notes *strings.Builder) {
		lines := slices.Collect(strings.Lines(kcatDump("t", 0, 1, 2)))
		// The first input lacks a partition, so its keys are hashed.
		for _, input := range [][]string{lines[:2], lines} {
			notes.Reset()
			if _, err := c.Import(t.Context(), Request{Topic: "copy", Source: sourceOf(strings.Join(input, "")), Partitions: 3}); err != nil {
				t.Fatal(err)
			}
		}
		if checkPartitions(t, c, "copy", nil); !strings.Contains(notes.String(), "keys have moved") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestImportResumesWithTheHashesThatItBeganWith(t *testing.T) {
	withCluster(t, func(t *testing.T, c *Cluster, _ *strings.Builder) {
		j := &job{Cluster: c, Topic: "begun", Source: sourceOf(kcatDump("t", 0, 1, 2))}
		if err := j.surveySource(t.Context()); err != nil {
			t.Fatal(err)
		}
		configs := map[string]*string{placed.SourceConfig: new("import " + j.survey.digest + " into 3 partitions"), "retention.ms": new("-1")}
		if _, err := command.NewAdmin(c.Kafka).CreateTopic(t.Context(), 3, -1, configs, j.Topic); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Import(t.Context(), j.Request); err != nil {
			t.Fatal(err)
		}
		checkPartitions(t, c, j.Topic, nil)
	})
}

func TestAdviceForAnUnclearOrderFitsKcat(t *testing.T) {
	withCluster(t, func(t *testing.T, c *Cluster, _ *strings.Builder) {
		dump := kcatDump("t", 0) + kcatDump("t", 1)
		if _, err := c.Import(t.Context(), Request{Topic: "joined", Source: sourceOf(dump), Partitions: 3}); !strings.Contains(fmt.Sprint(err), "del(.partition, .offset)") {
			t.Fatalf("got %v, want the advice", err)
		}
		filtered := regexp.MustCompile(`"(partition|offset)":\d+,`).ReplaceAllString(dump, "")
		if result, err := c.Import(t.Context(), Request{Topic: "joined", Source: sourceOf(filtered), Partitions: 3}); err != nil || result.Imported != 24 {
			t.Fatalf("got %+v, %v", result, err)
		}
		checkPartitions(t, c, "joined", nil)
	})
}
