package framework_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

type listedRecords struct {
	Records  []struct{ Key string }
	Unsealed string
}

// listing returns the listing to which the newest record of an instance points.
func (f *fleet) listing() (listing checkpoints.Listing) {
	f.t.Helper()
	const topic = "jobs-checkpoints"
	at := f.announced(topic).Listing
	if at == nil {
		return listing
	}
	succeed(f.t, f.log.Replay(f.t.Context(), client.ReplayRequest{
		From: client.Offsets{topic: {*at}}, To: client.Offsets{topic: {*at + 1}},
		Visit: func(r client.Record) error { return json.Unmarshal(r.Value, &checkpoints.Entry{Listing: &listing}) },
	}))
	return listing
}

// open reads an item's record and its cause, as the console does.
func (f *fleet) open(item checkpoints.Item, query string) (page listedRecords) {
	f.t.Helper()
	path := fmt.Sprintf("/v1/topics/%s/records?partition=%d&offset=%d&limit=1&unseal=%s%s",
		item.Topic, item.Partition, item.Offset, item.Cause, query)
	_, body := f.askNode("GET", path, "")
	succeed(f.t, json.Unmarshal([]byte(body), &page))
	return page
}

func TestListingShowsCausesOnlyToReadersOfTheirRecords(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		succeed(t, f.log.CreateTopics(t.Context(), client.EventStoreTopic("claims", 1)))
		c := f.jobs()
		framework.On(c, "claims", "claimed", nil, func(d *framework.Decider, _ job, _ struct{}) error {
			return framework.Refuse("the card of " + d.Stream() + " is blocked")
		})
		c.StartAt("claims", "claimed", time.Time{})
		f.run(c, vfs.NewMem())
		f.ask(1)
		f.request(7, 8, `{"Poison":true}`)
		for n := range 27 {
			_, err := f.log.Stream("claims", fmt.Sprint("secret-", n)).Append(t.Context(), client.ExpectAny, client.Event{
				ID: "1", Type: "claimed", Source: "/test", Time: time.Now().Add(time.Duration(n) * time.Second), Data: []byte("{}"),
			})
			succeed(t, err)
		}
		var listing checkpoints.Listing
		f.within(20*time.Second, "it lists", func() bool {
			listing = f.listing()
			return listing.RejectedCount == 27 && len(listing.Parked) == 1 && len(listing.Timers) == 1
		})
		if text, _ := json.Marshal(listing); strings.Contains(string(text), "secret") || strings.Contains(string(text), "poison") {
			t.Errorf("the listing names a stream or a cause: %s", text)
		}
		if len(listing.Rejected) != 25 || !listing.RejectedUntil.Before(listing.Rejected[24].At) || listing.RejectedUntil.IsZero() {
			t.Errorf("it lists %d rejected inputs, after %s", len(listing.Rejected), listing.RejectedUntil)
		}
		if got := f.open(listing.Parked[0], ""); !strings.Contains(got.Unsealed, "poison") {
			t.Errorf("the parked input is %+v", got)
		}
		if timer := listing.Timers[0]; timer.Name != "expiry" || !timer.OfStream || len(f.open(timer, "").Records) != 1 {
			t.Errorf("the timer is %+v", timer)
		}
		newest, other := listing.Rejected[0], listing.Rejected[1]
		for _, query := range []string{"", "&clip=1"} {
			if got := f.open(newest, query); got.Unsealed != "the card of secret-26 is blocked" {
				t.Errorf("with %q, the rejected input is %+v", query, got)
			}
		}
		other.Cause = newest.Cause
		if got := f.open(other, ""); got.Unsealed != "" {
			t.Errorf("another record opens %+v", got)
		}
		if status, body := f.askNode("DELETE", "/v1/topics/claims/streams/secret-26?before=end&erase=true", ""); status >= 300 {
			t.Fatal(body)
		}
		f.within(time.Minute, "the erasure hides the cause", func() bool { return f.open(newest, "").Unsealed == "" })
	})
}

func TestEntityReportsTheAgeOfItsLag(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		const topic = "jobs-checkpoints"
		succeed(t, f.log.CreateTopics(t.Context(), client.Topic{Name: "slow", Partitions: 1}))
		c, release := f.jobs(), make(chan struct{})
		framework.On(c, "slow", "", nil, func(*framework.Decider, job, struct{}) error {
			<-release
			return nil
		})
		c.StartAt("slow", "", time.Time{})
		f.run(c, vfs.NewMem())
		producer, err := f.log.Producer(client.ProducerConfig{})
		succeed(t, err)
		defer producer.Close()
		succeed(t, producer.Produce(t.Context(), &client.Record{Topic: "slow", Key: []byte("a"), Value: []byte("{}")}))
		f.within(15*time.Second, "it reports the lag", func() bool {
			i := f.announced(topic)
			return i.Lag == 1 && i.LagMs != nil && *i.LagMs > 5000
		})
		close(release)
		f.within(5*time.Second, "it reports the end", func() bool {
			i := f.announced(topic)
			return i.Lag == 0 && *i.LagMs == 0 && i.Reached.Offset("slow", 0) == 1
		})
	})
}
