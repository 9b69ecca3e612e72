package framework_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// A pantry makes runProgram run several components.
type pantry struct {
	framework.Component
	components []framework.Component
}

// newPantry returns jars, and pots that are filled whenever the jar with their id is.
func newPantry() pantry {
	pots := jars("pots")
	framework.On(pots, "jars", "jar.filled", nil, func(d *framework.Decider, _, e jar) error { return d.Append(e) })
	pots.StartAt("jars", "jar.filled", time.Time{})
	return pantry{components: []framework.Component{pots, jars("jars")}}
}

func TestProgramWithSeveralComponents(t *testing.T) {
	cluster, data := testcluster.Embedded(t, 1), t.TempDir()
	address := serveComponent(t, newPantry(), cluster, "--data", data)
	caller := web.NewClient(address, nil)
	defer caller.Close()
	wantResponse(t, caller, fillJar("a", "1", `{"Beans":6}`), 200, "")
	unknown := client.Event{ID: "x", Type: "jar.broken", Source: event.Source("jars"), Time: time.Now(), Data: []byte("{}")}
	if _, err := connect(t, cluster.ClientConfig()).Stream("jars", "a").Append(t.Context(), 0, unknown); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "the pot is filled and the jar is parked", func(ctx context.Context) error {
		if _, out := runProgram(ctx, newPantry(), "parked", "--service", address); !strings.Contains(out, "pots:\n0 parked\njars:\nTOPIC") {
			return errors.New(out)
		}
		_, err := caller.Do(ctx, web.Call{Path: "/pots/a"})
		return err
	})

	type expectation struct {
		input  string
		status int
		text   string
	}
	for _, test := range []expectation{
		{"/pots/a", 200, `{"Beans":6}`},
		{"/healthz", 200, "ok"},
		{"/readyz?component=jars", 200, `"parked":1`},
		{"/metrics", 200, "gauge\nstela_service_parked_events{service=\"pots\"} 0\nstela_service_parked_events{service=\"jars\"} 1\n"},
		{"/ops/status", 200, `},{"service":"jars","state":"ready"`},
		{"/ops/parked", 400, "one of pots, jars"},
		{"/ops/parked?component=pans", 404, "pots, jars"},
	} {
		wantResponse(t, caller, web.Call{Path: test.input}, test.status, test.text)
	}
	for _, test := range []expectation{
		{"--help", 0, "POST /pots/{id}/fill\n  GET /jars/{id}"},
		{"status", 0, "\njars     ready"},
		{"status --component pans", 2, "one of pots, jars"},
		{"parked drop --all", 2, "--component"},
		{"parked drop --all --component pots", 0, "0 dropped"},
		{"parked drop --all --component jars", 0, "1 dropped"},
		{"rebuild --switch", 0, "now in use\njars:\nrebuilt from 2 events"},
	} {
		wantRunOf(t, newPantry(), test.input+" --service "+address, test.status, test.text)
	}
	if !state.Exists(state.OSFS(), filepath.Join(data, "pots")) {
		t.Error("the pots have no directory of their own")
	}

	// The pans could run, but the directory of the jars is in use.
	pans := jars("pans")
	pans.UnrelatedTo("pots")
	second := pantry{components: []framework.Component{pans, jars("jars")}}
	wantRunOf(t, second, "status --service "+address, 0, "\npots ") // The instance says which components there are.
	wantResponse(t, caller, fillJar("a", "2", `{"Beans":1}`), 200, "")
	wantRunOf(t, second, fmt.Sprintf("--brokers %s --http %s --data %s --listen 127.0.0.1:0 --log-level error", cluster.Kafka(1), cluster.HTTP(1), data), 1, "its own directory")
}

func TestProgramRejectsClashingComponents(t *testing.T) {
	pots := framework.NewEntity[jar]("pots")
	pots.SetTopic("jars", 1)
	for want, components := range map[string][]framework.Component{
		"no components":  nil,
		"declared twice": {jars("jars"), jars("Jars")},
		"both append":    {jars("jars"), pots},
	} {
		t.Run(want, func(t *testing.T) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the panic is %q", got)
				}
			}()
			runProgram(t.Context(), pantry{components: components}, "--help")
		})
	}
}
