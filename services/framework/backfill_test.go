package framework_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

type (
	clubMember struct{ Joined, Welcomed int }
	clubJoined struct {
		StartsTimer bool `json:",omitempty"`
	}
	clubWelcomed struct{ Joined int }
)

// club returns an entity whose backfill appends an event and starts a timer, unless check fails. Without check, it has none.
func club(isDivided bool, check func(stream string) error) *framework.Entity[clubMember] {
	c := framework.NewEntity[clubMember]("club")
	if isDivided {
		c.Divide()
	}
	framework.Event(c, "joined", func(s *clubMember, _ clubJoined) { s.Joined++ })
	framework.Event(c, "welcomed", func(s *clubMember, _ clubWelcomed) { s.Welcomed++ })
	renew := framework.NewTimer(c, "renew", func(*framework.Decider, clubMember, struct{}) error { return nil })
	join := func(d *framework.Decider, s clubMember, e clubJoined) error {
		if e.StartsTimer {
			renew.Start(d, d.Now().Add(time.Hour), struct{}{})
		}
		d.Return(s.Welcomed)
		return d.Append(e)
	}
	framework.Command(c, "join", join)
	framework.On(c, "requests", "", nil, join)
	c.StartAt("requests", "", time.Time{})
	framework.Command(c, "refuse", func(*framework.Decider, clubMember, struct{}) error { return framework.Refuse("no") })
	if check != nil {
		framework.Backfill(c, "welcome", func(d *framework.Decider, s clubMember) error {
			renew.Start(d, d.Now().Add(time.Hour), struct{}{})
			return errors.Join(d.Append(clubWelcomed{s.Joined}), check(d.Stream()))
		})
	}
	return c
}

func passes(string) error { return nil }

func TestBackfillOfACase(t *testing.T) {
	due := frameworktest.Start.Add(time.Hour)
	frameworktest.For(t, club(false, passes)).
		Given("idle", clubJoined{}).Given("busy", clubJoined{}).
		When("busy", "join", clubJoined{}).Then(clubWelcomed{1}, clubJoined{}).ThenReturned(1).
		When("none", "refuse", nil).ThenRefused("no").
		When("new", "join", clubJoined{}).Then(clubJoined{}).
		When("timed", "join", clubJoined{true}).Then(clubJoined{true}).ThenReturned(0).
		WhenBackfilled().Then(clubWelcomed{1}).
		WhenBackfilled().Then().
		When("idle", "join", clubJoined{}).Then(clubJoined{}).
		When("none", "join", clubJoined{}).Then(clubJoined{}).
		ThenTimers("idle", "renew", due).ThenTimers("busy", "renew", due).ThenTimers("new", "renew").ThenTimers("timed", "renew", due)
}

func TestBackfillThatRefusesOrFails(t *testing.T) {
	frameworktest.For(t, club(false, func(string) error { return framework.Refuse("no") })).Given("a", clubJoined{}).
		WhenBackfilled().ThenRefused("no").ThenTimers("a", "renew").WhenBackfilled().Then()

	failure := errors.New("broken")
	test := frameworktest.For(t, club(false, func(string) error { return failure })).Given("a", clubJoined{}).
		WhenBackfilled().ThenFails("backfill:welcome").When("a", "join", clubJoined{}).ThenFails("broken")
	failure = nil
	test.WhenBackfilled().Then(clubWelcomed{1})
}

func TestBackfillsRunInOrder(t *testing.T) {
	c := club(false, passes)
	framework.Backfill(c, "again", func(d *framework.Decider, s clubMember) error { return d.Append(clubWelcomed{100 + s.Welcomed}) })
	frameworktest.For(t, c).Given("a", clubJoined{}).
		When("timed", "join", clubJoined{true}).When("new", "join", clubJoined{}).
		WhenBackfilled().Then(clubWelcomed{1}, clubWelcomed{101})
}

// clubEvents counts the events of one type by stream, and checks that no two records have the same id.
func (f *fleet) clubEvents(eventType string) map[string]int {
	end, err := f.log.EndOffsets(f.t.Context(), "club")
	counts, ids := map[string]int{}, map[string]bool{}
	if err != nil { // No instance has created the topic yet.
		return counts
	}
	succeed(f.t, f.log.Replay(f.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		if name, _ := r.Header(event.HeaderType); string(name) == eventType {
			counts[string(r.Key)]++
		}
		id, _ := r.Header(event.HeaderID)
		if ids[string(id)] && len(id) > 0 {
			return fmt.Errorf("the id %s occurs twice", id)
		}
		ids[string(id)] = true
		return nil
	}}))
	return counts
}

func (f *fleet) awaitClub(eventType string, streams int) {
	f.t.Helper()
	f.within(time.Minute, fmt.Sprint(streams, " streams have ", eventType), func() bool { return len(f.clubEvents(eventType)) >= streams })
}

func TestBackfillThroughARollout(t *testing.T) {
	const streams = 300
	for name, isDivided := range map[string]bool{"whole": false, "divided": true} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				old := f.run(club(isDivided, nil), vfs.NewMem())
				f.ask(streams)
				f.awaitClub("joined", streams)

				// The first new instance dies in the middle of its share.
				var runs atomic.Int64
				var first *jobInstance
				first = f.run(club(isDivided, func(string) error {
					if runs.Add(1) == streams/4 {
						first.kill()
					}
					return nil
				}), vfs.NewMem())
				f.within(time.Minute, "the crash", func() bool { return runs.Load() >= streams/4 })
				first.stop()

				var isCured atomic.Bool
				release := func() framework.Component {
					return club(isDivided, func(stream string) error {
						if stream == "late-0" && !isCured.Load() {
							return errors.New("broken")
						}
						return nil
					})
				}
				second, third := f.run(release(), first.disk), f.run(release(), vfs.NewMem())
				isDone := func(failing int64) func() bool {
					return func() bool {
						a, b := second.Status(t.Context()), third.Status(t.Context())
						return min(a.PendingBackfills, b.PendingBackfills) == 0 && a.PendingBackfills+b.PendingBackfills == failing &&
							a.FailingBackfills+b.FailingBackfills == failing && a.OwnedPartitions > 0 && b.OwnedPartitions > 0
					}
				}
				f.within(time.Minute, "the new instances are done with their shares", isDone(0))
				join := func(i *jobInstance, stream string) {
					command, err := club(isDivided, nil).NewCommand("join", stream, "", nil)
					succeed(t, err)
					_, err = i.Command(t.Context(), command)
					succeed(t, err)
				}
				for n := range 12 {
					join(old, fmt.Sprint("late-", n))
					join(second, fmt.Sprint("new-", n))
				}
				old.stop()
				f.awaitClub("welcomed", streams+11)
				f.within(time.Minute, "one stream fails", isDone(1))
				if detail := second.Status(t.Context()).Detail + third.Status(t.Context()).Detail; !strings.Contains(detail, "backfill welcome fails in 1 of 1") {
					t.Errorf("the status says %q", detail)
				}
				isCured.Store(true)
				f.within(time.Minute, "the retry", isDone(0))

				welcomed := f.clubEvents("welcomed")
				for stream := range f.clubEvents("joined") {
					if isNew := strings.HasPrefix(stream, "new-"); isNew && welcomed[stream] != 0 || !isNew && welcomed[stream] != 1 {
						t.Errorf("%s has taken the backfill %d times", stream, welcomed[stream])
					}
				}
				if logged := second.logged.String() + third.logged.String(); !strings.Contains(logged, "backfill started") || !strings.Contains(logged, "backfill finished") {
					t.Errorf("the instances have logged %s", logged)
				}
			})
		})
	}
}

func TestBackfillSkipsErasedAndForeignStreams(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		old := f.run(club(false, nil), vfs.NewMem())
		f.ask(2)
		f.awaitClub("joined", 2)
		old.stop()
		_, err := f.log.Stream("club", "job-0").Erase(t.Context(), 0, 1)
		succeed(t, err)
		_, err = f.log.Stream("club", "foreign").Append(t.Context(), client.ExpectNone, client.Event{ID: "x", Type: "x", Source: "/other", Data: []byte("{}")})
		succeed(t, err)
		i := f.run(club(false, passes), old.disk)
		f.within(time.Minute, "the backfill", func() bool { return i.Status(t.Context()).PendingBackfills == 0 })
		if welcomed := f.clubEvents("welcomed"); len(welcomed) != 1 || welcomed["job-1"] != 1 {
			t.Errorf("got %v", welcomed)
		}
	})
}
