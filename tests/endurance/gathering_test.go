package endurance

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

// notesPerDiary lets a diary live long enough to be gathered before its erasure.
const notesPerDiary = 60

var hasGathered = regexp.MustCompile(`(?m)^stela_gathered_runs_total [1-9]`)

// diaries writes small events to a topic that is not tiered, so that the leaders gather them. Each step adds
// one to a stream that stays, and one to the newest diary. Older diaries are erased, like the secrets.
type diaries struct {
	*site

	writer   *client.Client
	count    int
	gathered bool // A node has reported it. The metric starts at 0 after a kill.
}

func (s *site) startDiaries() workload {
	s.stela("topic", "create", "diaries", "-p", "1", "-c", "eventstore.enable=true", "-c", "compression.type=uncompressed")
	d := &diaries{site: s, writer: s.client()}
	s.discardStates = append(s.discardStates, func() { d.writer = s.client() })
	return workload{load: s.every(time.Second, &d.count, d.write), audit: d.audit}
}

func (d *diaries) write(ctx context.Context) error {
	add := func(stream string, version int, data string) error {
		event := client.Event{ID: fmt.Sprint(version), Type: "noted", Source: "/endurance", Data: []byte(data)}
		_, err := d.writer.Stream("diaries", stream).Append(ctx, client.Expected(version-1), event)
		return err
	}
	diary, note := d.count/notesPerDiary, d.count%notesPerDiary
	err := errors.Join(add("kept", d.count, fmt.Sprint(d.count)), add(fmt.Sprint(diary), note, fmt.Sprintf(`"number %d of the diaries"`, diary)))
	if err != nil || note > 0 || diary < keptSecrets {
		return err
	}
	d.lookForGathering(ctx)
	_, err = d.writer.Stream("diaries", fmt.Sprint(diary-keptSecrets)).Erase(ctx, client.ExpectAny, notesPerDiary)
	return err
}

func (d *diaries) lookForGathering(ctx context.Context) {
	for _, address := range d.config.HTTP {
		if !d.gathered {
			text, _ := testcluster.Get(ctx, d.config.Security, address+"/metrics") // The node may be down.
			d.gathered = hasGathered.Match(text)
		}
	}
}

func (d *diaries) audit() {
	events, err := d.writer.Stream("diaries", "kept").All(d.t.Context())
	d.check(err)
	for version := range events {
		if got := string(events[version].Data); got != fmt.Sprint(version) {
			d.t.Fatalf("version %d of the kept stream has the data %s", version, got)
		}
	}
	d.lookForGathering(d.t.Context())
	if d.logf("diaries: %d acknowledged, %d found, gathered: %t", d.count, len(events), d.gathered); len(events) != d.count || !d.gathered {
		d.t.Fail()
	}
	d.auditErasures(d.writer, "diaries", (d.count-1)/notesPerDiary+1)
}
