package simtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/members"
)

// changedWithin limits one change of the nodes, including the faults that delay it.
const changedWithin = 10 * time.Minute

// disturbances are the faults that hit a change of the nodes. None of them destroys data.
var disturbances = []string{"power", "kill", "kill", "kill-at-step", "restart", "pause", "partition", "one-way", "slow-disk", "power-all"}

// An operator adds, drains and removes nodes while faults happen. The clients know only the first
// three hosts, so each of these has a node again when the operator is done.
type operator struct {
	run     *run
	cluster *Cluster
	random  *rand.Rand
	joins   int32
}

// changeNodes is an episode with one of the operator's tasks.
func (o *operator) changeNodes(ctx context.Context) error {
	o.run.work.SetBusy(true)
	defer o.run.work.SetBusy(false)
	m := o.cluster.machines[o.random.IntN(len(o.cluster.machines))]
	var err error
	switch o.random.IntN(5) {
	case 0:
		err = o.maintain(ctx, m)
	case 1:
		err = o.replace(ctx, m, 2)
	default:
		err = o.replace(ctx, m, 1)
	}
	if err != nil {
		return err
	}
	return o.run.awaitRecovery(ctx)
}

// maintain drains a node and resumes it.
func (o *operator) maintain(ctx context.Context, m *machine) error {
	err := o.change(ctx, "drain", m.id, func(ctx context.Context) error { return o.request(ctx, http.MethodPut, m.id, "/drain") },
		func(s nodesStatus) bool { return s.find(m.id).Role == members.Draining && s.find(m.id).Leads == 0 })
	if err != nil {
		return err
	}
	return o.change(ctx, "resume", m.id, func(ctx context.Context) error { return o.request(ctx, http.MethodDelete, m.id, "/drain") },
		func(s nodesStatus) bool { return s.find(m.id).Role == members.Active })
}

// replace gives a machine a new node, while spare machines stand in. The old node may be dead by then.
func (o *operator) replace(ctx context.Context, m *machine, spares int32) error {
	c := o.cluster
	permanent := len(c.machines)
	if o.random.IntN(2) == 0 {
		c.retire(m)
		o.run.logEvent("node %d is dead for good", m.id)
	}
	for i := range spares {
		spare := &machine{id: int32(permanent) + 1 + i, disk: NewDisk()}
		spare.disk.direct = m.disk.direct
		c.place(hostOf(spare.id), c.regionOf(m.id))
		c.machines = append(c.machines, spare)
		if err := o.join(ctx, spare); err != nil {
			return err
		}
	}
	if err := o.remove(ctx, m); err != nil {
		return err
	}
	if err := o.join(ctx, m); err != nil {
		return err
	}
	for last := len(c.machines) - 1; last >= permanent; last-- {
		if err := o.remove(ctx, c.machines[last]); err != nil {
			return err
		}
		c.machines = c.machines[:last]
	}
	return nil
}

// retire ends a machine's node for good.
func (c *Cluster) retire(m *machine) {
	c.Kill(m.id)
	m.disk.Wipe()
	m.retired = true
}

// join starts a new node on a machine. The cluster must end up with a data shard for each node.
func (o *operator) join(ctx context.Context, m *machine) error {
	o.joins++
	m.id, m.retired = o.joins*maxHosts+m.id%maxHosts, false
	m.stopAtStep = 0 // A fault may have aimed at the next start of the dead node, which never came.
	m.leaving.Store(false)
	if err := o.cluster.Boot(m.id); err != nil {
		return err
	}
	return o.change(ctx, "join", m.id, func(context.Context) error { return nil }, func(s nodesStatus) bool {
		o.cluster.addedShards = max(o.cluster.addedShards, s.Shards-1-o.cluster.shards)
		return s.find(m.id).Role == members.Active && s.find(m.id).Votes == s.Shards && s.Shards > len(s.Nodes)
	})
}

// remove removes a machine's node, which has to stop by itself if it runs.
func (o *operator) remove(ctx context.Context, m *machine) error {
	m.leaving.Store(true)
	err := o.change(ctx, "remove", m.id, func(ctx context.Context) error { return o.request(ctx, http.MethodDelete, m.id, "") },
		func(s nodesStatus) bool {
			return s.find(m.id).Node == 0 && (m.server == nil || len(m.done) > 0)
		})
	o.cluster.retire(m)
	return err
}

// change repeats a request during a few faults until it is accepted. It then waits until every node
// that stays says that the change is done.
func (o *operator) change(ctx context.Context, name string, node int32, request func(context.Context) error, done func(nodesStatus) bool) error {
	ctx, cancel := context.WithTimeout(ctx, changedWithin)
	defer cancel()
	o.run.Faults[name]++
	o.run.logEvent("%s node %d", name, node)
	requested := make(chan error, 1)
	go func() { requested <- retry(ctx, func() error { return request(ctx) }) }() // ends with ctx
	if err := errors.Join(o.disturb(), <-requested); err != nil {
		return fmt.Errorf("%s node %d: %w", name, node, err)
	}
	err := retry(ctx, func() error {
		for _, m := range o.cluster.machines {
			if m.retired || m.leaving.Load() {
				continue
			}
			var status nodesStatus
			if err := o.call(ctx, http.MethodGet, hostOf(m.id), "", &status); err != nil {
				return err
			}
			if !done(status) {
				return fmt.Errorf("node %d says %+v", m.id, status)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s node %d: not done within %v: %w", name, node, changedWithin, err)
	}
	return nil
}

// disturb runs up to two faults, which begin at once because a change takes only a moment.
func (o *operator) disturb() error {
	var group sync.WaitGroup
	errs := make([]error, o.random.IntN(3))
	for i := range errs {
		name, all := disturbances[o.random.IntN(len(disturbances))], faults()
		f := all[slices.IndexFunc(all, func(f fault) bool { return f.name == name })]
		if f.scope == scopeAllNodes && len(errs) > 1 {
			continue
		}
		random := rand.New(rand.NewPCG(o.random.Uint64(), 4))
		group.Go(func() { // ends with the fault
			sleepRandom(random, []time.Duration{20 * time.Millisecond, 2 * time.Second}[random.IntN(2)])
			errs[i] = o.run.inject(f, random)
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

type nodeStatus struct {
	Node         int32
	Role         members.State
	Votes, Leads int
}

type nodesStatus struct {
	Shards int
	Nodes  []nodeStatus
}

// find returns zeros for a node that is not listed.
func (s nodesStatus) find(node int32) nodeStatus {
	if i := slices.IndexFunc(s.Nodes, func(n nodeStatus) bool { return n.Node == node }); i >= 0 {
		return s.Nodes[i]
	}
	return nodeStatus{}
}

// request asks one machine after the other for a change of a node, until one accepts it.
func (o *operator) request(ctx context.Context, method string, node int32, suffix string) (err error) {
	for _, m := range o.cluster.machines {
		if err = o.call(ctx, method, hostOf(m.id), fmt.Sprint("/", node, suffix), nil); err == nil {
			break
		}
	}
	return err
}

func (o *operator) call(ctx context.Context, method, host, path string, result any) error {
	return o.callRoute(ctx, method, host, "/v1/cluster/nodes"+path, result)
}

func (o *operator) callRoute(ctx context.Context, method, host, path string, result any) error {
	request, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%s:%d%s", host, httpPort, path), nil)
	if err != nil {
		return err
	}
	client := o.run.work.webClient(nil)
	defer client.CloseIdleConnections()
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s responds with %d: %s", host, response.StatusCode, body)
	case result == nil:
		return nil
	}
	return json.Unmarshal(body, result)
}
