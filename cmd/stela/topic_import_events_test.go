package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestImportOfPrintedEvents(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	const store = " -p 1 -c eventstore.enable=true"
	s.expect(0, "", "topic create events"+store)
	s.expect(0, "k:{ \"spaced\":  1.10 }\nk:\xff\n", "produce events -k : -H plain=1 -H plain=2")
	s.expect(0, `k:{"id":"1","@record":{"value":"forged"}}`+"\n", "produce events -k : -H content-type=application/cloudevents+json")
	s.expect(0, "\"<ä>\"\nnull\n", "stream append events k")
	export := s.exported("events")
	for topic, flags := range map[string]string{"forward": "", "backward": " --backward"} {
		printed := s.expect(0, "", "stream read events k -o json"+flags)
		s.expect(0, printed, "topic import "+topic+store, "imported 5")
		s.expect(0, printed, "topic import "+topic, "imported 0")
		s.wantExport(topic, export)
	}

	// The copy lacks the hidden event, so the marker must not hide another one.
	s.expect(0, "", "stream truncate events k --before 1")
	var page struct{ Events []json.RawMessage }
	if err := json.Unmarshal([]byte(s.expect(0, "", "stream read events k -o json")), &page); err != nil {
		t.Fatal(err)
	}
	var single strings.Builder
	for _, event := range page.Events {
		single.Write(append(event, '\n'))
	}
	s.expect(0, single.String(), "topic import rest"+store, "imported 5")
	s.expect(0, "", "stream read rest k --from 0 -n 1 -o json", `"version": 0`)
	s.expect(1, `{"events":[{"id":"1","type":"t","source":"/s"}]}`, "topic import rest", "stela topic export")
}

func TestImportChecksDeleteBeforeItWrites(t *testing.T) {
	folder, public := t.TempDir(), t.TempDir()
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(filepath.Join(folder, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{"ca.pem": ca, "password": []byte("secret\n")} {
		if err := os.WriteFile(filepath.Join(public, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := shellAt(t, testcluster.Embedded(t, 1, func(c *server.Config) {
		c.Certs, c.ClientCerts, c.Auth = folder, server.ClientCertsRequested, server.AuthRequired
	}))
	admin, alice := " --certs "+folder, " --user alice --certs "+public+" --password-file "+filepath.Join(public, "password")
	s.expect(0, "secret\n", "user set alice"+admin)
	s.expect(0, "", "acl allow alice read write create describe-configs --topic copy"+admin)
	s.expect(0, "", "topic create events -p 1 -c eventstore.enable=true"+admin)
	s.expect(0, "1\n2\n", "stream append events k"+admin)
	s.expect(0, "", "stream truncate events k --before 1"+admin)
	file := filepath.Join(public, "events.jsonl")
	s.expect(0, "", "topic export events "+file+admin)
	s.expect(1, "", "topic import copy "+file+alice, "Delete")
	s.expect(1, "", "topic describe copy"+admin)
	s.expect(0, "", "acl allow alice delete --topic copy"+admin)
	s.expect(0, "", "topic import copy "+file+alice, "imported 3")
}

func TestImportTakesNoNewEventForAnErasedOne(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create events -p 1 -c eventstore.enable=true")
	s.expect(0, "k:old\n", "produce events -k :")
	s.expect(0, "", "stream erase events k --before 1")
	s.expect(1, `{"key":"k","value":"new"}`, "topic import events", "nothing was imported")
	s.expect(1, `{"key":"k","value":"new"}`, "topic import events --append", "nothing was imported")
	s.expect(0, `{"key":"other","value":"new"}`, "topic import events --append", "imported 1")
	s.expect(1, `{"key":"k","value":"old","timestamp":1}`, "topic import events --append", "may be an erased event")
	later := fmt.Sprintf(`{"key":"k","value":"old","timestamp":%d}`, time.Now().Add(time.Minute).UnixMilli())
	s.expect(1, later, "topic import events --append", "--skip-erased")
	s.expect(0, later+`{"key":"k","value":"new","headers":{"ce_id":"1"}}`, "topic import events --append --skip-erased", "imported 1", "possibly erased 1", `stream "k"`)

	const withID = `{"offset":70,"key":"cy","value":"secret","timestamp":1,"headers":[{"name":"ce_id","value":"1"}]}` + "\n"
	const kept = `{"offset":71,"key":"cy","value":"kept","timestamp":2}` + "\n"
	s.expect(0, withID+kept, "topic import events --append", "imported 2")
	s.expect(0, "", "stream erase events cy --before 1")
	s.expect(1, `{"key":"cy","value":"secret","timestamp":1}`, "topic import events --append", "may be an erased event")
	s.expect(0, withID+kept+`{"offset":72,"key":"cy","value":"new","timestamp":1}`, "topic import events --append", "imported 1")

	const secret = `{"key":"ann","value":"secret","timestamp":1}`
	s.expect(0, "", "topic alter events -c message.timestamp.type=LogAppendTime")
	s.expect(0, secret, "topic import events --append", "imported 1")
	s.expect(0, "", "stream erase events ann --before 1")
	s.expect(0, "", "topic alter events -c message.timestamp.type=CreateTime")
	s.expect(1, secret, "topic import events --append", "may be an erased event")
}

func TestImportKeepsLostEventsOfAnErasedStreamOut(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create events -p 1 -c eventstore.enable=true")
	s.expect(0, "ann:1\nbob:1\nbob:2\n", "produce events -k :")
	s.expect(0, "", "stream erase events ann --before end")
	s.expect(0, "", "stream erase events bob --before 1")
	line := func(offset int, key, value string, timestamp int64) string {
		return fmt.Sprintf(`{"partition":0,"offset":%d,"key":%q,"value":%q,"timestamp":%d,"headers":{"ce_id":"%[1]d"}}`+"\n", offset, key, value, timestamp)
	}
	// The old cluster has erased the stream too, at another version.
	const erased = `{"partition":0,"offset":5,"key":"ann","value":null,"timestamp":1,"version":2,"effect":"erase","headers":{"ce_id":"e","ce_erased":"true"}}` + "\n"
	const marker = `{"partition":0,"offset":6,"key":"ann","value":"{\"before\":3,\"erase\":true}","timestamp":2,"version":3,"effect":"erase",` +
		`"headers":{"ce_id":"m","ce_source":"/stela","ce_type":"stela.stream.truncated"}}` + "\n"
	lost := line(3, "ann", "secret", 1) + line(4, "bob", "kept", 1) + erased + marker + line(7, "ann", "returned", time.Now().Add(time.Minute).UnixMilli())
	s.expect(1, lost, "topic import events --append", `stream "ann" was erased`, "--skip-erased")
	s.expect(0, lost, "topic import events --append --skip-erased", "imported 2", "possibly erased 3")
	if got := s.expect(0, "", "topic export events", "kept", "returned"); strings.Contains(got, "secret") {
		t.Errorf("the topic has an event from before the erasure: %s", got)
	}
}

func TestImportRepeatsErasures(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	for topic, headers := range map[string]string{"without-ids": "", "equal-ids": " -H ce_id=1"} {
		s.expect(0, "", "topic create -p 1 "+topic)
		s.expect(0, "k:trimmed\nk:secret\nk:secret\nk:kept\n", "produce -k : "+topic+headers)
		s.expect(0, "", "topic trim --before 1 -p 0 --yes "+topic)
		s.expect(0, "", "topic alter -c eventstore.enable=true "+topic)
		s.expect(0, "", "topic create -p 1 -c eventstore.enable=true "+topic+"-appended") // It gets other offsets.
		for _, suffix := range []string{"-old", "-appended"} {
			s.expect(0, s.exported(topic), "topic import "+topic+suffix, "imported 3")
		}
		s.expect(0, "", "stream erase "+topic+" k --before 2")
		for suffix, flags := range map[string]string{"-new": "", "-old": "", "-appended": " --append"} {
			s.expect(0, s.exported(topic), "topic import "+topic+suffix+flags)
			s.expect(0, "", "stream erase "+topic+suffix+" k --wait-only")
			if got := s.expect(0, "", "topic export "+topic+suffix, "kept", `{"exported":4}`); strings.Contains(got, "secret") {
				t.Errorf("%s has erased events: %s", topic+suffix, got)
			}
		}
	}
}

func TestImportRefusesAnotherEventWithTheSameID(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	for _, topic := range []string{"a", "b"} {
		s.expect(0, "", "topic create -p 1 -c eventstore.enable=true "+topic)
		s.expect(0, "", "stream append "+topic+" k --id 1 --data 1 --type "+topic)
	}
	s.expect(1, s.exported("a"), "topic import b", "same id")
	s.expect(1, s.exported("a"), "topic import b --append", "same id")
}
