package framework

import (
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// listening is a release of the gym without calls, which counts the inputs of its reactions as visits.
func (g *gym) listening(declare func(c *Entity[gymMember], count func(*Decider, gymMember, gymVisit) error)) auction {
	return g.release(gymRelease{calls: []string{}, declare: func(c *Entity[gymMember]) {
		declare(c, func(d *Decider, _ gymMember, e gymVisit) error { return d.Append(e) })
	}})
}

func (g *gym) expectVisits(want int) {
	g.t.Helper()
	time.Sleep(10 * time.Second)
	if got := len(g.events()["visited"]); got != want {
		g.t.Errorf("the gym has decided on %d inputs, want %d", got, want)
	}
}

func TestNewReactionSaysWhereItStarts(t *testing.T) {
	type counter = func(*Decider, gymMember, gymVisit) error
	on := func(c *Entity[gymMember], count counter) { On(c, "payments", "paid", nil, count) }
	for name, c := range map[string]struct {
		eventType     string
		before, after func(*Entity[gymMember], counter) // before is nil for a new program
		past          int
	}{
		"new program": {"paid", nil, on, 3},
		"new topic":   {"paid", func(*Entity[gymMember], counter) {}, on, 3},
		"topic that is read already": {"paid", func(c *Entity[gymMember], _ counter) {
			On(c, "payments", "disputed", nil, func(*Decider, gymMember, gymVisit) error { return nil })
			c.StartAt("payments", "disputed", time.Time{})
		}, on, 3},
		"several streams": {"paid", nil, func(c *Entity[gymMember], count counter) {
			OnEach(c, "payments", "paid", func(key string, _ gymVisit) []string { return []string{key} }, count)
		}, 3},
		"foreign records": {
			"", func(c *Entity[gymMember], _ counter) { c.Trust("payments", "bank", "paid") },
			func(c *Entity[gymMember], count counter) {
				if c.trusted["payments"] == nil {
					c.Trust("payments", "bank", "paid")
				}
				OnForeign(c, "payments", func(r event.StoredEvent) string { return r.Stream },
					func(d *Decider, s gymMember, _ event.StoredEvent) error { return count(d, s, gymVisit{}) })
			}, 4,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGym(t, func(g *gym) {
				from := func(starts ...time.Time) auction {
					return g.listening(func(e *Entity[gymMember], count counter) {
						if c.before != nil {
							c.before(e, count)
						}
						c.after(e, count)
						for _, start := range starts {
							e.StartAt("payments", c.eventType, start)
						}
					})
				}
				g.expectPlan(from(), "status 0")
				g.storePayments()
				if c.before != nil {
					g.must(g.deploy(0, g.listening(c.before), false))
					g.expectVisits(0)
				}
				line := fmt.Sprintf(`c.StartAt("payments", %q, `, c.eventType)
				g.expectPlan(from(), "status 1", line+"time.Now())", line+"time.Time{})")
				g.expectRejection(from(), false, line)

				g.must(g.deploy(0, from(time.Now()), false))
				g.appendTo("payments", "ann", "paid", `{}`)
				g.expectVisits(1)
				g.must(g.deploy(0, from(), true))
				g.must(g.deploy(0, from(time.Time{}), true))
				g.expectVisits(1 + c.past)
			})
		})
	}
}

// Only a refusal shows a repeat, because a stream recognizes an input that has led to events.
func TestDeclaringTheStoredStartRepeatsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		releases         [][]string // the types of the reactions
		losesCheckpoints bool
	}{
		"first release":               {releases: [][]string{{"paid"}}},
		"checkpoints are lost":        {releases: [][]string{{"paid"}}, losesCheckpoints: true},
		"reaction has been away once": {releases: [][]string{{}, {"paid", "other"}, {"other"}, {"paid"}}},
	} {
		t.Run(name, func(t *testing.T) {
			withGym(t, func(g *gym) {
				release := func(isStarted bool, types ...string) auction {
					return g.listening(func(e *Entity[gymMember], count func(*Decider, gymMember, gymVisit) error) {
						On(e, "bookings", "made", nil, count)
						for _, name := range types {
							On(e, "payments", name, nil, func(d *Decider, _ gymMember, v gymVisit) error {
								if !isStarted {
									return Refuse("not-yet")
								}
								return d.Append(v)
							})
							if isStarted {
								e.StartAt("payments", name, time.Time{})
							}
						}
					})
				}
				g.must(g.log.CreateTopics(g.t.Context(), client.EventStoreTopic("bookings", 1)))
				written := time.Now()
				for _, types := range c.releases {
					time.Sleep(time.Second)
					g.must(g.deploy(0, release(false, types...), false))
				}
				g.must(g.log.CreateTopics(g.t.Context(), client.Topic{Name: "payments", Partitions: 1}))
				producer, err := g.log.Producer(client.ProducerConfig{})
				g.must(err)
				defer producer.Close()
				g.must(producer.Produce(g.t.Context(), &client.Record{
					Topic: "payments", Key: []byte("ann"), Value: []byte("{}"), Time: written,
					Headers: []client.Header{{Name: event.HeaderType, Value: []byte("paid")}},
				}))
				g.expectVisits(0)
				g.stop(0)
				if c.losesCheckpoints {
					g.must(g.log.DeleteTopic(g.t.Context(), "gym-checkpoints"))
				}
				g.must(g.deploy(0, release(true, "paid"), true))
				g.expectVisits(0)
			})
		})
	}
}

// Its topic has only the records of its calls.
func TestEntityWithoutEventsOutlivesItsCheckpoints(t *testing.T) {
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, g.mailing(nil, "paid"), false))
		g.storePayments()
		g.expectReceipts(3)
		g.stop(0)
		g.must(g.log.DeleteTopic(g.t.Context(), "gym-checkpoints"))
		g.must(g.deploy(0, g.mailing(nil, "paid"), false))
		g.expectReceipts(3)
	})
}
