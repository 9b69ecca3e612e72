package clustertest

import (
	"slices"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestHandleNoticesAnotherClientsErasure(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, config := t.Context(), testcluster.Embedded(t, 1).ClientConfig()
	open := func() *client.Stream {
		c, err := client.New(config)
		check(c, err)
		t.Cleanup(c.Close)
		check(nil, c.CreateTopics(ctx, client.EventStoreTopic("t", 1)))
		return c.Stream("t", "k")
	}
	own, other := open(), open()
	handle := func(id string, want int) {
		t.Helper()
		check(own.Handle(ctx, client.Command{ID: id, AllowTruncated: true, Decide: func(history []client.Event) ([]client.Event, error) {
			if len(history) != want {
				t.Errorf("command %s saw %d events, want %d", id, len(history), want)
			}
			return slices.Repeat([]client.Event{{Type: "e", Source: "/s"}}, 600), nil
		}}))
	}
	handle("a", 0)
	handle("b", 600)
	handle("c", 1200)
	check(other.Erase(ctx, client.ExpectAny, 100))
	handle("d", 1700+1) // The erasure has appended a marker.
	check(other.Erase(ctx, client.ExpectAny, client.End))
	handle("e", 1)
}
