package clustertest

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testtier"
)

// An erasing is a fixture whose disks a test can search.
type erasing struct {
	*fixture

	disks map[string]vfs.FS // by directory
}

func withErasures(t *testing.T, nodes int, configs []string, test func(*erasing), adjust ...func(*server.Config)) {
	disks := map[string]vfs.FS{}
	withQueue(t, nodes, configs, func(f *fixture) { test(&erasing{f, disks}) }, append(adjust, func(c *server.Config) { disks[c.Data] = c.Storage })...)
}

func filesWith(fs vfs.FS, dir, text string) (found []string) {
	names, _ := fs.List(dir) // A running node may remove a file at any time.
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		if info, err := fs.Stat(path); err == nil && info.IsDir() {
			found = append(found, filesWith(fs, path, text)...)
		} else if f, err := fs.Open(path); err == nil {
			if b, _ := io.ReadAll(f); bytes.Contains(b, []byte(text)) {
				found = append(found, path)
			}
			f.Close()
		}
	}
	return found
}

func (f *erasing) wantOnDisks(text string, want bool) {
	f.t.Helper()
	for dir, fs := range f.disks {
		if files := filesWith(fs, dir, text); (files != nil) != want {
			f.t.Fatalf("%q is in these files of %s: %v", text, dir, files)
		}
	}
}

func (f *erasing) convert() {
	f.t.Helper()
	results, err := f.admin.AlterTopicConfigs(f.t.Context(), []kadm.AlterConfig{{Name: "eventstore.enable", Value: new("true")}}, topic)
	f.check(err)
	f.check(results[0].Err)
	time.Sleep(time.Second)
}

// fail produces values, and rejects each with an error that quotes it.
func (f *erasing) fail(values ...string) {
	f.t.Helper()
	f.send(values...)
	for i, receipt := range f.expect(values...) {
		f.reject(receipt, values[i])
	}
}

func (f *erasing) reject(receipt, quoted string) {
	f.t.Helper()
	f.acknowledge(client.Outcomes{Reject: []string{receipt}, Errors: map[string]string{receipt: "550 " + quoted}})
}

func (f *erasing) erase(key string) client.Erasure {
	f.t.Helper()
	stream := f.client.Stream(topic, key)
	_, err := stream.Erase(f.t.Context(), client.ExpectAny, client.End)
	f.check(err)
	f.check(stream.AwaitErasure(f.t.Context(), func(e client.Erasure) {
		if strings.Count(e.Detail, "erasing dead letters") > 1 {
			f.t.Errorf("the status repeats itself: %s", e.Detail)
		}
	}))
	status, err := stream.Erasure(f.t.Context())
	f.check(err)
	return status
}

// wantLetters compares the letters in the form "copy/error".
func (f *erasing) wantLetters(want ...string) {
	f.t.Helper()
	var got []string
	for _, letter := range f.letters() {
		_, reason, _ := strings.Cut(string(letter.Headers[len(letter.Headers)-1].Value), ": ")
		got = append(got, string(letter.Value)+"/"+reason)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.t.Fatalf("the letters are %q, want %q", got, want)
	}
}

func TestErasureRemovesErrorsAndUnwantedCopies(t *testing.T) {
	withErasures(t, 3, nil, func(f *erasing) {
		f.fail("ada@example 1", "bob@example 1")
		f.wantLetters("ada@example 1/550 ada@example 1", "bob@example 1/550 bob@example 1")
		f.convert()
		f.fail("ada@example 2", "bob@example 2")
		f.send("ada@example 3")
		held := f.expect("ada@example 3")
		f.wantOnDisks("550 ada@", true)

		if status := f.erase("a"); status.Copies != nil {
			f.t.Errorf("the erasure names %v", status.Copies)
		}
		f.wantOnDisks("ada@", false)
		f.reject(held[0], "ada@example 3")
		f.wantLetters("/(erased)", "bob@example 1/550 bob@example 1", "/(erased)", "/550 bob@example 2", "/(erased)")
		f.wantOnDisks("ada@", false)

		f.erase("b")
		f.wantOnDisks("bob@", false)
	})
}

func TestErasureNamesTheQueuesThatKeepCopies(t *testing.T) {
	withErasures(t, 1, []string{"errors.deadletterqueue.copy.erasable.enable=true"}, func(f *erasing) {
		f.convert()
		f.fail("ada@example")
		f.wantLetters("ada@example/550 ada@example")
		if got := f.erase("a").Copies; len(got) != 1 || got[0] != (client.KeptCopies{Queue: "q", Topic: deadTopic}) {
			f.t.Errorf("the erasure names %v", got)
		}
		f.wantOnDisks("550 ada@", false)
		f.wantLetters("ada@example/(erased)")
	})
}

func TestErasureFindsLettersThatNoQueueShows(t *testing.T) {
	withErasures(t, 1, nil, func(f *erasing) {
		f.convert()
		f.fail("ada@example", "bob@example", "cleo@example")
		f.letters()
		second := f.client.Queue("second") // It fails on the letters of the first.
		_, err := second.Declare(f.t.Context(), client.QueueConfig{Topics: []string{deadTopic}})
		f.check(err)
		letters, err := second.Receive(f.t.Context(), deadTopic, 3, time.Second)
		f.check(err)
		last := letters[2].Receipt
		_, err = second.Acknowledge(f.t.Context(), deadTopic, client.Outcomes{Reject: []string{last}, Errors: map[string]string{last: "still cleo@example"}})
		f.check(err)
		f.letters()
		f.wantOnDisks("still cleo@", true)
		f.erase("c")
		f.wantOnDisks("cleo@", false)

		_, err = f.admin.DeleteRecords(f.t.Context(), kadm.Offsets{deadTopic: {0: {Topic: deadTopic, At: 1}}})
		f.check(err)
		f.erase("a")
		f.wantOnDisks("ada@", false)

		f.check(f.queue.Delete(f.t.Context()))
		f.erase("b")
		f.wantOnDisks("bob@", false)
	})
}

func TestErasureOfAnErrorThatWaitsForItsLetter(t *testing.T) {
	withErasures(t, 1, nil, func(f *erasing) {
		takesLetters := func(value string) {
			_, err := f.admin.AlterTopicConfigs(f.t.Context(), []kadm.AlterConfig{{Name: "errors.deadletterqueue.group.enable", Value: &value}}, deadTopic)
			f.check(err)
		}
		f.convert()
		takesLetters("false")
		f.fail("ada@example", "bob@example")
		f.erase("a")
		f.wantOnDisks("ada@", false)
		takesLetters("true")
		f.wantLetters("/(erased)", "/550 bob@example")
	})
}

func TestErasureReachesColdLettersAndRecordsWithoutKeys(t *testing.T) {
	tier := &testtier.Tier{Dir: t.TempDir()}
	withErasures(t, 3, nil, func(f *erasing) {
		f.convert()
		f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: topic, Value: []byte("ada@example")}, &client.Record{Topic: topic, Value: []byte("kept")}))
		f.reject(f.expect("ada@example", "kept")[0], "ada@example")
		f.wantLetters("/550 ada@example")
		testtier.Freeze(f.t, f.admin, topic)
		testtier.Freeze(f.t, f.admin, deadTopic)
		f.disks[tier.Dir] = vfs.Default
		if len(filesWith(vfs.Default, tier.Dir, "ada@")) != 2 {
			f.t.Fatal("the tier lacks the record or its letter")
		}

		config := f.ClientConfig()
		config.HTTP = []string{f.HTTP(f.follower())}
		c := f.connect(config)
		_, err := c.EraseRecord(f.t.Context(), topic, 0, 0)
		f.check(err)
		_, err = c.AwaitRecordErasure(f.t.Context(), topic, 0, 0, nil)
		f.check(err)
		f.wantOnDisks("ada@", false)
		f.wantLetters("/(erased)")
		if filesWith(vfs.Default, tier.Dir, "kept") == nil {
			f.t.Error("the other record is gone")
		}
	}, tier.Configure)
}

func TestErasureOfLettersSurvivesRestarts(t *testing.T) {
	withErasures(t, 3, nil, func(f *erasing) {
		f.convert()
		for i, after := range []time.Duration{150 * time.Millisecond, 450 * time.Millisecond, 900 * time.Millisecond, 1500 * time.Millisecond} {
			value := fmt.Sprint(i, "@example")
			f.fail(value)
			f.letters()
			stream := f.client.Stream(topic, value[:1])
			_, err := stream.Erase(f.t.Context(), client.ExpectAny, client.End)
			f.check(err)
			time.Sleep(after)
			f.StopAll()
			f.StartAll()
			f.check(stream.AwaitErasure(f.t.Context(), nil))
			f.wantOnDisks(value, false)
			f.acknowledge(client.Outcomes{Accept: f.expect(`{"before":1,"erase":true}`)})
		}
	})
}
