package framework

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/web"
)

const (
	clubPeriod = 5 * time.Second
	// clubMemory is how long the provider remembers a key. It outlasts every outage, but not a broken handler.
	clubMemory = time.Minute
	// The first clubCallers members send commands, and the others write to a topic. No member does both, because a
	// command may overtake a record.
	clubCallers, clubMembers = 4, 6
)

type (
	// A clubMember has its price in the unit of the release that has folded it.
	clubMember struct{ Price, Paid int }
	// A clubPrice of zero cancels the subscription.
	clubPrice struct{ Cents int }
	clubBill  struct {
		Member string
		Period int64 // its start in Unix seconds
		Cents  int
	}
	clubPaid clubBill
)

// A club bills subscriptions beside a gym. It is written the obvious way, and declares no version of its state.
type club struct {
	*gym
	producer *client.Producer
	changes  [clubMembers][]priceChange

	mu      sync.Mutex           // guards all below
	charged map[string]time.Time // when the provider has last charged each key
	journal []clubBill
	failing map[clubBill]time.Time // when the handler has first failed on each response
}

// A priceChange takes effect between the times at which it was sent and acknowledged.
type priceChange struct {
	cents       int
	sent, acked time.Time
}

func (g *gym) openClub() *club {
	g.must(g.log.CreateTopics(g.t.Context(), client.Topic{Name: "prices", Partitions: 2}))
	producer, err := g.log.Producer(client.ProducerConfig{})
	g.must(err)
	return &club{gym: g, producer: producer, charged: map[string]time.Time{}, failing: map[clubBill]time.Time{}}
}

func nextPeriod(t time.Time) time.Time { return t.Truncate(clubPeriod).Add(clubPeriod) }

// release returns a program with the gym and the club. Each release is another build.
func (c *club) release(r gymRelease) auction {
	build := fmt.Sprint(r.price, r.weight, r.free, r.version, r.calls, r.breaksHandler)
	unit := 1 + int(crc32.ChecksumIEEE([]byte(build))%100)
	return auction{build: build, arrange: func([]Component) []Component { return []Component{r.component(c.send), c.component(r, unit)} }}
}

// component has a fold that keeps prices in a unit of its own, so it bills a wrong price from another release's state.
func (c *club) component(r gymRelease, unit int) Component {
	e := NewEntity[clubMember]("club")
	if e.SetTopic("club", 2); r.isDivided {
		e.Divide()
	}
	Event(e, "priced", func(s *clubMember, p clubPrice) { s.Price = p.Cents * unit })
	Event(e, "paid", func(s *clubMember, _ clubPaid) { s.Paid++ })
	collect := NewCall(e, "collect", c.collect, func(d *Decider, _ clubMember, bill clubBill, _ bool) error {
		if r.breaksHandler {
			return c.failOn(bill)
		}
		return d.Append(clubPaid(bill))
	})
	var renew *Timers[struct{}]
	renew = NewTimer(e, "renew", func(d *Decider, s clubMember, _ struct{}) error {
		collect.Start(d, clubBill{d.Stream(), d.InputTime().Unix(), s.Price / unit})
		renew.Start(d, nextPeriod(d.InputTime()), struct{}{})
		return nil
	})
	setPrice := func(d *Decider, s clubMember, p clubPrice) error {
		if p.Cents == 0 {
			renew.CancelAll(d)
		} else if s.Price == 0 {
			renew.Start(d, nextPeriod(d.InputTime()), struct{}{})
		}
		return d.Append(p)
	}
	Command(e, "price", setPrice)
	On(e, "prices", "", nil, setPrice)
	return e
}

// collect is the provider. It charges each key that it does not remember, and loses the response to some charges.
func (c *club) collect(ctx context.Context, key string, bill clubBill) (bool, error) {
	c.mu.Lock()
	isNew := time.Since(c.charged[key]) > clubMemory
	if isNew {
		c.charged[key], c.journal = time.Now(), append(c.journal, bill)
	}
	c.mu.Unlock()
	if isNew && crc32.ChecksumIEEE(fmt.Append(nil, bill))%5 == 0 {
		return false, errors.New("the response was lost")
	}
	return true, sleep.For(ctx, 300*time.Millisecond)
}

// failOn is the broken handler. It returns an error or panics, depending on the period.
func (c *club) failOn(bill clubBill) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failing[bill].IsZero() {
		c.failing[bill] = time.Now()
	}
	if bill.Period%2 == 0 {
		panic("a bug")
	}
	return errors.New("a bug")
}

// hasForgottenKey reports whether the handler has failed on a response whose key the provider has forgotten by now.
func (c *club) hasForgottenKey() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, since := range c.failing {
		if time.Since(since) > clubMemory {
			return true
		}
	}
	return false
}

// setPrice waits until an instance or the topic has taken a member's new price.
func (c *club) setPrice(place, member, cents int) {
	c.t.Helper()
	sent := time.Now().Truncate(time.Millisecond) // A record's timestamp is no finer.
	if member < clubCallers {
		c.commands++
		_, err := c.instances[place].Load().ops.web.Do(c.t.Context(), web.Call{
			Method: http.MethodPost, Path: fmt.Sprint("/club/", member, "/price"),
			Headers: map[string]string{"Idempotency-Key": fmt.Sprint(c.commands)}, Body: clubPrice{cents},
		})
		c.must(err)
	} else {
		c.must(c.producer.Produce(c.t.Context(), &client.Record{Topic: "prices", Key: fmt.Append(nil, member), Value: fmt.Appendf(nil, `{"Cents":%d}`, cents)}))
	}
	c.changes[member] = append(c.changes[member], priceChange{cents, sent, time.Now()})
}

// pricesAt returns a member's price at a time. If a change was under way then, it returns the new price too.
func (c *club) pricesAt(member int, at time.Time) []int {
	prices := []int{0}
	for _, change := range c.changes[member] {
		if change.acked.Before(at) {
			prices[0] = change.cents
		} else if change.sent.Before(at) {
			prices = append(prices, change.cents)
		}
	}
	return prices
}

// billingFaults compares the provider's journal with the prices that the members have set, and with the service's state.
func (c *club) billingFaults() (faults []string) {
	c.mu.Lock()
	journal := slices.Clone(c.journal)
	c.mu.Unlock()
	for member, changes := range c.changes {
		bills, total := map[int64][]int{}, 0
		for _, bill := range journal {
			if bill.Member == fmt.Sprint(member) {
				bills[bill.Period] = append(bills[bill.Period], bill.Cents)
				total++
			}
		}
		for at := changes[0].sent.Truncate(clubPeriod); at.Before(time.Now()); at = nextPeriod(at) {
			got, want := bills[at.Unix()], c.pricesAt(member, at)
			if len(got) > 1 || !slices.Contains(want, append(got, 0)[0]) {
				faults = append(faults, fmt.Sprintf("member %d was charged %v for the period from %s, whose price is %v", member, got, at.UTC().Format(time.TimeOnly), want))
			}
		}
		for place := range c.instances {
			var s clubMember
			_, err := c.instances[place].Load().ops.web.Do(c.t.Context(), web.Call{Path: fmt.Sprint("/club/", member), Into: &s})
			if err != nil || s.Paid != total {
				faults = append(faults, fmt.Sprintf("instance %d has %d of the %d payments of member %d: %v", place, s.Paid, total, member, err))
			}
		}
	}
	return faults
}

// closeBooks cancels all subscriptions, lets all calls finish, and returns the faults that remain.
func (c *club) closeBooks() []string {
	for member := range clubMembers {
		c.setPrice(member%2, member, 0)
	}
	for range 12 {
		if time.Sleep(clubPeriod); c.billingFaults() == nil {
			break
		}
	}
	return c.billingFaults()
}
