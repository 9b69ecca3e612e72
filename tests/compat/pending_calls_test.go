package compat

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// withPendingCalls are the releases whose service states with pending calls and timers are in testdata,
// by the form in which the service declares them.
var withPendingCalls = map[string][]string{"conditions": {"7eb40cdb", "f516eed6"}, "explicit": {"f516eed6", "06706299"}}

// withBackfill are those of them whose service has a backfill that only one of its two streams has taken.
var withBackfill = []string{"06706299"}

// TestOldPendingCalls opens the state of a service that has finished one call and one timer, and that was
// stopped with another of each pending. Only the pending ones may run, and the call must keep its key.
// A service with conditions is rejected until it retires them.
func TestOldPendingCalls(t *testing.T) {
	if *remake {
		remakePendingCalls(t)
		return
	}
	program := buildService(t, "parcels", ".", "explicit.go")
	for form, test := range map[string]func(*parcels, string){"explicit": (*parcels).finishPending, "conditions": (*parcels).retireConditions} {
		for _, release := range withPendingCalls[form] {
			for _, disk := range []string{"kept", "empty"} {
				t.Run(release+"/"+form+"/"+disk, func(t *testing.T) {
					p := openParcels(t, pendingArchive(release, form), disk)
					p.hasBackfill = slices.Contains(withBackfill, release)
					test(p, program)
				})
			}
		}
	}
	t.Run("without checkpoints", func(t *testing.T) {
		p := openParcels(t, pendingArchive(lastWithConditions, "conditions"), "kept")
		log, err := client.New(client.Config{Brokers: []string{p.Kafka(1)}})
		must(t, "connect", err)
		defer log.Close()
		must(t, "delete the checkpoints", log.DeleteTopic(t.Context(), "parcels-checkpoints"))
		p.retireConditions(program)
	})
}

// TestConditionsFinishOnTheirLastRelease lets 0.7 finish what 0.6 has left pending, before this release takes over.
func TestConditionsFinishOnTheirLastRelease(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make soak`")
	}
	p := openParcels(t, pendingArchive("7eb40cdb", "conditions"), "kept")
	p.finishPending(buildService(t, "parcels", testprogram.Tree(t, lastWithConditions), "conditions.go"))
	testcluster.Stop(t, p.process)
	p.retireConditions(buildService(t, "parcels", ".", "explicit.go"))
	p.await("/parcels/pending", finishedParcel)
}

func pendingArchive(release, form string) string {
	return "testdata/" + release + "-pending-" + form + ".tar.gz"
}

func openParcels(t *testing.T, archive, disk string) *parcels {
	n := newNodes(t, 1)
	unpack(t, archive, n.Dir)
	p := n.newParcels()
	if disk == "empty" {
		must(t, "empty the disk", os.RemoveAll(p.data))
	}
	n.startAll(built)
	return p
}

func (p *parcels) finishPending(program string) {
	before := readLines(p.t, p.attempts)
	must(p.t, "forget the attempts", os.Remove(p.attempts))
	p.start(program, "CARRIER=up")
	p.await("/parcels/pending", finishedParcel)
	p.await("/parcels/finished", finishedParcel)
	if got, want := slices.Compact(readLines(p.t, p.attempts)), before[len(before)-1:]; !slices.Equal(got, want) {
		p.t.Errorf("the carrier has got %q, want %q", got, want)
	}
	if p.hasBackfill {
		p.awaitInsurance("pending")
		p.awaitInsurance("finished")
	}
}

// awaitInsurance waits until a parcel has taken the backfill exactly once.
func (p *parcels) awaitInsurance(name string) {
	p.t.Helper()
	p.await("/parcels/"+name, `"Weight":10`)
	events, err := p.client().Stream("parcels", name).All(p.t.Context())
	must(p.t, "read a parcel", err)
	insured := slices.DeleteFunc(events, func(e client.Event) bool { return e.Type != "insured" })
	if len(insured) != 1 {
		p.t.Errorf("parcel %s was insured %d times", name, len(insured))
	}
}

// retireConditions upgrades to a program whose call and timers have the names of the conditions.
func (p *parcels) retireConditions(program string) {
	must(p.t, "forget the attempts", os.Remove(p.attempts))
	remedies := []string{"Replace conditions", `c.RetireCall("book")`, `c.RetireTimer("remind")`, `c.RetireTimer("expire")`}
	p.expectPlan(program, "RETIRE=", p.data, append(remedies, "parcels: rejected")...)
	p.launch(program, "RETIRE=")
	p.awaitExit(p.process, p.output, remedies...)

	p.start(program, "RETIRE=yes")
	p.announce("new", 3, time.Now())
	p.await("/parcels/new", finishedParcel)
	p.await("/parcels/finished", finishedParcel)
	if got := slices.Compact(readLines(p.t, p.attempts)); len(got) != 1 || !strings.HasPrefix(got[0], "3 ") {
		p.t.Errorf("the carrier has got %q, want only the new parcel", got)
	}
}

// finishedParcel is in the state of a parcel whose call and timer have each run once.
const finishedParcel = `"Booked":1,"Reminded":1,"Announced":true,"Expired":false`

func remakePendingCalls(t *testing.T) {
	program, n := buildService(t, "parcels", testprogram.Tree(t, oldRelease), "explicit.go"), newNodes(t, 1)
	n.startAll(testprogram.Previous(t))
	p := n.newParcels()
	p.start(program, "CARRIER=up")
	p.announce("finished", 1, time.Now())
	p.await("/parcels/finished", finishedParcel)
	testcluster.Stop(t, p.process)

	p.start(program, "CARRIER=down")
	p.announce("pending", 2, time.Now().Add(time.Minute))
	n.Eventually("a failed attempt", func(context.Context) error {
		if attempts := readLines(t, p.attempts); !strings.HasPrefix(attempts[len(attempts)-1], "2 ") {
			return fmt.Errorf("the attempts are %q", attempts)
		}
		return nil
	})
	p.await("/parcels/pending", `"Booked":0,"Reminded":0`)
	testcluster.Stop(t, p.process)

	p.hasBackfill = true
	p.start(program, "CARRIER=down")
	p.awaitInsurance("finished")
	p.await("/parcels/pending", `"Weight":2,`)
	testcluster.Stop(t, p.process)
	n.StopAll()
	pack(t, n.Dir, pendingArchive(oldRelease, "explicit"))
}

// parcels is an instance of the service in testdata/parcels. Its files lie beside the node's.
type parcels struct {
	*nodes
	address, data, attempts string
	process                 *process.Process
	output                  *testcluster.Output
	hasBackfill             bool
}

func (n *nodes) newParcels() *parcels {
	return &parcels{
		nodes: n, address: testport.Loopback(testport.Reserve(n.t, 1)),
		data: filepath.Join(n.Dir, "parcels"), attempts: filepath.Join(n.Dir, "attempts.txt"),
	}
}

func (p *parcels) launch(program, variable string) {
	p.process, p.output = testcluster.Run(p.t, process.Config{
		Path: program, Args: []string{"--brokers", p.Kafka(1), "--http", p.HTTP(1), "--listen", p.address, "--data", p.data},
		Env: append(process.Environment(), variable, "ATTEMPTS="+p.attempts, fmt.Sprint("BACKFILL=", p.hasBackfill)),
	})
}

func (p *parcels) start(program, variable string) {
	p.t.Helper()
	p.launch(program, variable)
	p.await("/readyz", "ready")
}

func (p *parcels) await(path, want string) {
	p.t.Helper()
	p.Eventually(path+" has "+want, func(ctx context.Context) error {
		must(p.t, "the service", testcluster.Exited(p.process))
		body, err := testcluster.Get(ctx, client.Security{}, p.address+path)
		if err == nil && !strings.Contains(string(body), want) {
			err = fmt.Errorf("it has %s", body)
		}
		return err
	})
}

func (p *parcels) announce(name string, weight int, remindAt time.Time) {
	p.t.Helper()
	caller := web.NewClient(p.address, nil)
	defer caller.Close()
	_, err := caller.Do(p.t.Context(), web.Call{
		Method: http.MethodPost, Path: "/parcels/" + name + "/announce", Headers: map[string]string{"Idempotency-Key": name},
		Body: fmt.Appendf(nil, `{"Weight":%d,"RemindAt":%q}`, weight, remindAt.Format(time.RFC3339)),
	})
	must(p.t, "announce", err)
}
