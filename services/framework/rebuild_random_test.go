package framework

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

type logbookLine struct {
	N    int
	Text string
}

type logbook struct {
	Sum    int
	Texts  []string
	Counts map[string]int
}

// logbooks returns an entity, and a read model in which the streams share rows.
func logbooks() []Component {
	c, m := NewEntity[logbook]("logbooks"), NewReadModel[int]("sums")
	Event(c, "written", func(s *logbook, e logbookLine) {
		if s.Counts == nil {
			s.Counts = map[string]int{}
		}
		s.Sum, s.Texts = 3*s.Sum+100/e.N, append(s.Texts, e.Text)
		s.Counts[e.Text]++
	})
	Project(m, "logbooks", "written", func(key string, _ logbookLine) string { return key[:min(3, len(key))] }, func(s *int, e logbookLine) { *s += 100 / e.N })
	Index(m, "by-sum", func(s int) (string, int) { return "all", s })
	return []Component{c, m}
}

// A logbookHistory is a generated history, as a running instance has seen it and as the log keeps it after the erasures.
type logbookHistory struct {
	seen, kept []client.Record
	end        client.Offsets
}

func (l *logbookHistory) EndOffsets(context.Context, ...string) (client.Offsets, error) {
	return l.end, nil
}

// Replay lets the partitions take turns, as fetches do.
func (l *logbookHistory) Replay(_ context.Context, request client.ReplayRequest) error {
	for fetch := range slices.Chunk(slices.Clone(l.kept), 700) {
		slices.SortStableFunc(fetch, func(a, b client.Record) int { return int(a.Partition - b.Partition) })
		for _, r := range fetch {
			if err := request.Visit(r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *logbookHistory) add(stream, kind, source, value string, attributes ...string) {
	p, n := client.PartitionOf(stream, entityPartitions), len(l.seen)
	r := client.Record{Topic: "logbooks", Partition: p, Offset: l.end.Offset("logbooks", p), Key: []byte(stream), Value: []byte(value)}
	attributes = append(attributes, "id", fmt.Sprint(n), "type", kind, "source", source, "time", time.Unix(int64(n), 0).UTC().Format(time.RFC3339),
		"causationid", fmt.Sprint("cause", n/2), originAttribute, "origin", watermarkAttribute, fmt.Sprintf("topic.%d:0:%d:abcd", n%2, n))
	for pair := range slices.Chunk(attributes, 2) {
		r.Headers = append(r.Headers, client.Header{Name: "ce_" + pair[0], Value: []byte(pair[1])})
	}
	l.end.Set("logbooks", p, r.Offset+1)
	l.seen, l.kept = append(l.seen, r), append(l.kept, r)
}

func (l *logbookHistory) erase(stream string) {
	before := 0
	for i := range l.kept {
		if r := &l.kept[i]; string(r.Key) == stream {
			r.Value, r.Headers = nil, append(slices.Clip(r.Headers[:len(r.Headers)-4]), client.Header{Name: "ce_erased", Value: []byte("true")})
			before++
		}
	}
	l.add(stream, client.TruncatedType, client.TruncatedSource, fmt.Sprintf(`{"before":%d,"erase":true}`, before))
}

// newLogbookHistory generates a history that needs several tables of a bulk. It has events to park from a record on.
func newLogbookHistory(seed uint64, records, parksFrom int) *logbookHistory {
	random, l := rand.New(rand.NewPCG(seed, 105)), &logbookHistory{end: client.Offsets{}}
	texts := []string{"", "plain", `\u003c\"é\u2028`, `\ud83d`, "\xff"}
	for n := range records {
		stream, own := fmt.Sprint(max(0, n/3-random.IntN(1+random.IntN(2)*n/3)-random.IntN(9))), event.Source("logbooks")
		switch choice := random.IntN(200); {
		case choice == 0:
			l.erase(stream)
		case choice == 1 && n >= parksFrom:
			l.add(stream, "written", own, []string{"no JSON", `{"N":0}`, `{"N":"1"}`}[random.IntN(3)])
		case choice == 2 && n >= parksFrom:
			l.add(stream, "unknown", own, "{}")
		case choice == 3:
			l.add(stream, "unknown", "/stranger", "{}")
		case choice < 90:
			var changes []string
			for range 1 + random.IntN(3) {
				op := []outbox.Op{outbox.Start, outbox.Start, outbox.End, outbox.Cancel, outbox.Move}[random.IntN(5)]
				effect, due := "call:send", ""
				if op == outbox.Move || random.IntN(2) == 0 {
					effect, due = "timer:remind", fmt.Sprintf(`"due":"2030-01-0%dT00:00:00.5+02:00",`, 1+random.IntN(3))
				}
				changes = append(changes, fmt.Sprintf(`{"op":%q,"effect":%q,"key":"%s%d",%s"data":{"a": [%d, "<"]}}`, op, effect, effect[:1], random.IntN(3), due, n))
			}
			l.add(stream, outbox.Type, outbox.Source, `{"changes":[`+strings.Join(changes, ",")+"]}", "correlationid", stream+texts[random.IntN(len(texts))])
		default:
			padding := strings.Repeat(" ", random.IntN(8<<10))
			l.add(stream, "written", own, fmt.Sprintf(`{"N":%d,"Text":"%s"}%s`, 1+random.IntN(9), texts[random.IntN(3)], padding))
		}
	}
	return l
}

func TestRebuildEqualsFoldsOfSingleEvents(t *testing.T) {
	const records = 9000
	for seed, parksFrom := range []int{records, records - 1000, 0} {
		l := newLogbookHistory(uint64(seed), records, parksFrom)
		for _, component := range logbooks() {
			d := component.Definition()
			t.Run(fmt.Sprint(d.Name, seed), func(t *testing.T) {
				core := NewCore(d, newCore(t).Database())
				for i := range l.seen {
					if err := core.Fold(l.seen[i : i+1]); err != nil {
						t.Fatal(err)
					}
				}
				rebuilt, err := Rebuild(t.Context(), RebuildRequest{Definition: d, State: state.Config{FS: vfs.NewMem(), Dir: "data"}, Source: l})
				if err != nil {
					t.Fatal(err)
				}
				defer rebuilt.Close()
				live := core.Database().Begin()
				defer live.Discard()
				var report RebuildReport
				if err := report.Verify(live, rebuilt); err != nil || report.State != RebuildVerified {
					t.Errorf("the states differ at %+v: %v", report.FirstDifference, err)
				}
				if parked := live.CountParked(state.ParkedEvents); parked > 0 != (parksFrom < records) || !core.anyErased.Load() {
					t.Errorf("the history has %d parked events; erasures: %t", parked, core.anyErased.Load())
				}
				if d.Topic != "" {
					compareBookkeeping(t, live, rebuilt.Core, l)
				}
			})
		}
	}
}

// compareBookkeeping checks the causes and the watermarks, which are outside the digest.
func compareBookkeeping(t *testing.T, live *state.Tx, rebuilt *Core, l *logbookHistory) {
	tx := rebuilt.Database().Begin()
	defer tx.Discard()
	for cause := range live.Causes() {
		want, _ := live.Cause(cause)
		if got, _ := tx.Cause(cause); !got.Equal(want) && !IsErased(live, "logbooks", cause.Stream) {
			t.Fatalf("the rebuild has %+v at %v, want %v", cause, got, want)
		}
	}
	for _, r := range l.seen {
		stream := string(r.Key)
		if got, want := tx.Watermarks(stream, "topic.1"), live.Watermarks(stream, "topic.1"); got != want && !IsErased(live, "logbooks", stream) {
			t.Fatalf("the rebuild has the watermarks %q for stream %s, want %q", got, stream, want)
		}
	}
}
