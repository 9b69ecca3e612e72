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
var withPendingCalls = map[string][]string{"conditions": {"7eb40cdb", "f516eed6"}, "explicit": {"f516eed6"}}

// TestOldPendingCalls opens the state of a service that has finished one call and one timer, and that was
// stopped with another of each pending. Only the pending ones may run, and the call must keep its key.
func TestOldPendingCalls(t *testing.T) {
	for form, releases := range withPendingCalls {
		if *remake {
			remakePendingCalls(t, form)
			continue
		}
		program := buildService(t, "parcels", ".", form+".go")
		for _, release := range releases {
			for _, disk := range []string{"kept", "empty"} {
				t.Run(release+"/"+form+"/"+disk, func(t *testing.T) { finishPendingCalls(t, program, pendingArchive(release, form), disk) })
			}
		}
	}
}

func pendingArchive(release, form string) string {
	return "testdata/" + release + "-pending-" + form + ".tar.gz"
}

func finishPendingCalls(t *testing.T, program, archive, disk string) {
	n := newNodes(t, 1)
	unpack(t, archive, n.Dir)
	p := n.newParcels()
	if disk == "empty" {
		must(t, "empty the disk", os.RemoveAll(p.data))
	}
	before := readLines(t, p.attempts)
	must(t, "forget the attempts", os.Remove(p.attempts))
	n.startAll(built)
	p.start(program, "up")
	p.await("/parcels/pending", finishedParcel)
	p.await("/parcels/finished", finishedParcel)
	if got, want := slices.Compact(readLines(t, p.attempts)), before[len(before)-1:]; !slices.Equal(got, want) {
		t.Errorf("the carrier has got %q, want %q", got, want)
	}
	if said := p.output.String(); strings.Contains(said, "folded again") {
		t.Errorf("the service has given up its state: %s", said)
	}
}

// finishedParcel is in the state of a parcel whose call and timer have each run once.
const finishedParcel = `"Booked":1,"Reminded":1,"Announced":true,"Expired":false`

func remakePendingCalls(t *testing.T, form string) {
	program, n := buildService(t, "parcels", testprogram.Tree(t, oldRelease), form+".go"), newNodes(t, 1)
	n.startAll(testprogram.Previous(t))
	p := n.newParcels()
	p.start(program, "up")
	p.announce("finished", 1, time.Now())
	p.await("/parcels/finished", finishedParcel)
	testcluster.Stop(t, p.process)

	p.start(program, "down")
	p.announce("pending", 2, time.Now().Add(time.Minute))
	n.Eventually("a failed attempt", func(context.Context) error {
		if attempts := readLines(t, p.attempts); !strings.HasPrefix(attempts[len(attempts)-1], "2 ") {
			return fmt.Errorf("the attempts are %q", attempts)
		}
		return nil
	})
	p.await("/parcels/pending", `"Booked":0,"Reminded":0`)
	testcluster.Stop(t, p.process)
	n.StopAll()
	pack(t, n.Dir, pendingArchive(oldRelease, form))
}

// parcels is an instance of the service in testdata/parcels. Its files lie beside the node's.
type parcels struct {
	*nodes
	address, data, attempts string
	process                 *process.Process
	output                  *testcluster.Output
}

func (n *nodes) newParcels() *parcels {
	return &parcels{
		nodes: n, address: testport.Loopback(testport.Reserve(n.t, 1)),
		data: filepath.Join(n.Dir, "parcels"), attempts: filepath.Join(n.Dir, "attempts.txt"),
	}
}

func (p *parcels) start(program, carrier string) {
	p.t.Helper()
	p.process, p.output = testcluster.Run(p.t, process.Config{
		Path: program, Args: []string{"--brokers", p.Kafka(1), "--http", p.HTTP(1), "--listen", p.address, "--data", p.data},
		Env: append(process.Environment(), "CARRIER="+carrier, "ATTEMPTS="+p.attempts),
	})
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
