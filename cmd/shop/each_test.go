package main

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/state"
)

// A service that cannot be shown does not hide the others.
func TestOneServiceHidesNoOther(t *testing.T) {
	data, address := t.TempDir(), testport.Loopback(testport.Reserve(t, len(shop.Roles()))) // No service runs there.
	run := func(args ...string) (string, error) {
		var out bytes.Buffer
		root := newRoot(terminal{Out: &out, Err: &out, Getenv: func(string) (string, bool) { return "", false }})
		root.SetArgs(append(args, "--data", data, "--gateway", address))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := root.ExecuteContext(ctx)
		return out.String(), err
	}
	if _, err := run("parked", "list"); err == nil || !strings.Contains(err.Error(), "neither runs nor has a state") {
		t.Errorf("without any state: %v", err)
	}
	park := func(role string) *state.Database {
		database, err := state.Open(shop.Config{Data: data}.StateOf(role))
		if err != nil {
			t.Fatal(err)
		}
		tx := database.Begin()
		r := client.Record{Topic: event.OrderEvents, Key: []byte("key-of-" + role)}
		tx.Park(state.ParkedEvents, state.Stream{Topic: r.Topic, Key: string(r.Key)}, state.NewParked(&r, 0, "why"))
		if err := errors.Join(tx.Commit(), database.Sync()); err != nil {
			t.Fatal(err)
		}
		return database
	}
	if err := errors.Join(park(event.Payment).Close(), park(event.Query).Close()); err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{{"parked"}, {"parked", "list"}, {"digest"}} {
		if out, err := run(command...); err != nil || !strings.Contains(out, event.Payment) || !strings.Contains(out, event.Query) {
			t.Errorf("%v with three services that have no state yet: %v\n%s", command, err, out)
		}
	}
	if out, err := run("parked", "list", event.Order, event.Payment); err == nil || !strings.Contains(out, "key-of-payment") {
		t.Errorf("a service that was named and has no state: %v\n%s", err, out)
	}
	if _, err := run("parked", "replay"); err == nil || !strings.Contains(err.Error(), "is not running") {
		t.Errorf("replay: %v", err)
	}
	locked := park(event.Order)
	defer locked.Close()
	if out, err := run("parked", "list"); !errors.Is(err, state.ErrInUse) || !strings.Contains(out, "key-of-payment") || !strings.Contains(out, "key-of-query") {
		t.Errorf("a directory that is in use: %v\n%s", err, out)
	}
}
