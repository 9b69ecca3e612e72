package framework

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/tests/testcluster"
)

// runUntilIdle runs a service until it has processed everything, and returns its status and metrics.
func runUntilIdle(t *testing.T, definition Definition, config Config) (status Status, metrics string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	succeed(t, err)
	config.Listen = func(string) (net.Listener, error) { return listener, nil }
	service := New(definition, config)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- service.Run(ctx) }()
	defer func() { cancel(); succeed(t, <-ended) }()
	testcluster.Eventually(t, "the service is idle", func(ctx context.Context) error {
		if status = service.Status(ctx); status.State != "ready" || status.LagEvents != 0 {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+listener.Addr().String()+"/metrics", nil)
	succeed(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	succeed(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	succeed(t, err)
	return service.Status(ctx), string(body)
}

func appendToDesk(t *testing.T, log *client.Client, id, source string) {
	t.Helper()
	_, err := log.Stream("desk", "ada").Append(t.Context(), client.ExpectAny,
		client.Event{ID: id, Type: "seats.moved", Source: source, Time: time.Now(), Data: []byte(`{"N":1}`)})
	succeed(t, err)
}

func TestInputsTakeEffectOnceAcrossRestarts(t *testing.T) {
	log := hallLog(t)
	appendToDesk(t, log, "1", "/services/desk")
	config := Config{
		Client: log, State: state.Config{FS: vfs.NewMem(), Dir: "first"},
		First: []event.StoredEvent{moveSeats("opening", 1).StoredEvent},
	}
	run := func(what string) {
		t.Helper()
		if status, _ := runUntilIdle(t, hall(), config); status.Cut != "hall:2" {
			t.Fatalf("%s: the state is at %s, want hall:2", what, status.Cut)
		}
	}
	run("first start")
	run("restart")
	config.State.Dir = "empty"
	run("lost state")

	config.State.Dir = "rebuilt"
	rebuilt, err := Rebuild(t.Context(), RebuildRequest{Definition: hall(), State: config.State, Source: log})
	succeed(t, err)
	succeed(t, rebuilt.Core.RecoverCauses(t.Context(), nil)) // none are missing
	succeed(t, rebuilt.Close())
	succeed(t, InstallRebuilt(config.State))
	run("rebuilt state")

	config.State.Dir = "old"
	database, err := state.Open(config.State)
	succeed(t, err)
	tx := database.Begin()
	versions.Put(tx, 1, "hall", "s")
	takenSeats.Put(tx, 2, "s")
	tx.SetFolded("hall", 0, 2)
	succeed(t, tx.Commit())
	succeed(t, database.Close())
	run("state of a release without causes")
}

// An event of a release without origins stands for every input with its causation id, also after
// it was parked and dropped.
func TestCauseOfAnOldEvent(t *testing.T) {
	core := newCore(t)
	r := wire(0, "s", "payment.unknown", testPrefix, `{}`)
	r.Headers = append(r.Headers, client.Header{Name: event.HeaderCausation, Value: []byte("known")})
	succeed(t, core.Fold([]client.Record{r}))
	if dropped, err := core.Drop(func(*state.Parked) bool { return true }); dropped != 1 || err != nil {
		t.Fatalf("dropped %d: %v", dropped, err)
	}
	in := event.StoredEvent{Topic: event.OrderEvents, ID: "known"}
	draft, err := core.Decide("s", []Input{{StoredEvent: in}}, time.Time{})
	if err != nil || len(draft.Events) > 0 || !draft.Verdicts[0].Duplicate {
		t.Errorf("draft %+v, error %v", draft, err)
	}
}

func TestForeignEventsAreCounted(t *testing.T) {
	log := hallLog(t)
	appendToDesk(t, log, "1", "/me")
	appendToDesk(t, log, "2", "/services/desk")
	appendToDesk(t, log, "3", "/you")
	model := hall()
	model.Topic, model.Inputs, model.Folds = "", nil, []string{"desk"}
	for name, definition := range map[string]Definition{"read model": model, "service": hall()} {
		config := Config{Client: log, State: state.Config{FS: vfs.NewMem(), Dir: "hall"}}
		for start := range 2 {
			status, metrics := runUntilIdle(t, definition, config)
			if status.Foreign != 2 || status.ForeignDetail != "desk: 2 without the source /services/desk, such as partition 0 offset 2" {
				t.Errorf("%s, start %d: status %+v", name, start, status)
			}
			if !strings.Contains(metrics, "stela_service_foreign_events{service=\"hall\"} 2\n") {
				t.Errorf("%s, start %d: metrics\n%s", name, start, metrics)
			}
		}
	}
}
