package pod

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	exitInterval = 500 * time.Millisecond
	// unreadyPatience is how long a terminating node may be unready before it counts as useless to the
	// cluster. It outlasts an election.
	unreadyPatience = 15 * time.Second
)

// A Node is what a pod needs of a server.Server.
type Node interface {
	Run(ctx context.Context) error
	Ready() error
	Cluster() (id string, formed bool)
	Nodes() (all, voters []int32)
	NodeAddress(node int32) string
	Remove(ctx context.Context, node int32) error
}

// A member is a pod with its running node. One goroutine uses it.
type member struct {
	*Pod
	node Node
	self int32
}

// Run runs a node until it fails or is removed, or until ctx has ended and the cluster can spare it.
func (p *Pod) Run(ctx context.Context, node Node, number int32) error {
	m := &member{Pod: p, node: node, self: number}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	following, stopFollowing := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { // ends with running
		defer stop()
		m.follow(following)
		m.awaitExit(running)
	})
	err := node.Run(running)
	stop()
	stopFollowing()
	watching.Wait()
	return err
}

// follow keeps the cluster at the StatefulSet's size until ctx ends.
func (m *member) follow(ctx context.Context) {
	warn := m.warner("the cluster cannot follow its StatefulSet")
	for pause := exitInterval; sleep.For(ctx, pause) == nil; {
		if id, formed := m.node.Cluster(); formed {
			warn(errors.Join(m.recordJoin(ctx, id), m.shrink(ctx)))
			pause = pollInterval
		}
	}
}

// recordJoin records that the cluster exists. It also deletes the data of the pod's removed nodes,
// once their successor has caught up. Until then, that data may be the last copy from which to recover.
func (m *member) recordJoin(ctx context.Context, id string) error {
	recorded, err := m.API.Cluster(ctx) // A forced upgrade empties the ConfigMap.
	if err == nil && recorded != id {
		err = m.API.SetCluster(ctx, id)
	}
	if m.node.Ready() != nil {
		return err
	}
	for removed := m.self - numberStep; removed > 0; removed -= numberStep {
		err = errors.Join(err, os.RemoveAll(m.directory(removed)))
	}
	return err
}

// isSurplus reports whether a replica count asks for a node's removal. A count of 0 only stops the cluster.
func isSurplus(node, replicas int32) bool {
	return replicas > 0 && ordinalOf(node) >= max(replicas, founders)
}

// shrink begins to remove the surplus nodes, whether their pods run or not.
func (m *member) shrink(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	all, _ := m.node.Nodes() // This comes first, so that an outdated count never meets a newer node.
	replicas, err := m.API.Replicas(ctx)
	if err != nil {
		return err
	}
	if replicas > 0 && replicas < founders {
		err = fmt.Errorf("%d replicas are too few: scale to %d or more", replicas, founders)
	}
	if replicas >= founders && int(replicas) <= len(all)/2 && m.node.Ready() != nil {
		err = fmt.Errorf("%d pods are no majority of %d nodes: scale back up, and shrink while they run", replicas, len(all))
	}
	for _, node := range all {
		if !isSurplus(node, replicas) || m.node.NodeAddress(node) != m.address(node) { // A node may have joined from outside.
			continue
		}
		if failure := m.node.Remove(ctx, node); failure != nil {
			err = errors.Join(err, fmt.Errorf("remove node %d: %w", node, failure))
		}
	}
	return err
}

// awaitExit returns when the cluster can spare this node. A readiness probe does not ensure that: a
// rollout of parallel pods deletes the next one even while a pod with a lower ordinal is down.
func (m *member) awaitExit(ctx context.Context) {
	warn := m.warner("the pod is terminating, but keeps serving")
	for wasReady := time.Now(); ctx.Err() == nil; _ = sleep.For(ctx, exitInterval) {
		reason := m.whyNeeded(ctx)
		if m.node.Ready() == nil {
			wasReady = time.Now()
		}
		if reason == nil || time.Since(wasReady) > unreadyPatience {
			return
		}
		warn(reason)
	}
}

func (m *member) whyNeeded(ctx context.Context) error {
	replicas, err := m.API.Replicas(ctx)
	_, formed := m.node.Cluster()
	switch {
	case !formed || errors.Is(err, errGone) || err == nil && replicas == 0:
		return nil
	case err != nil:
		replicas = numberStep // Assume that all pods stay.
	case isSurplus(m.self, replicas):
		return errors.Join(errors.New("the node's removal is not complete"), m.shrink(ctx))
	}
	_, voters := m.node.Nodes()
	ready := 0
	for _, node := range voters {
		// Of the pods beyond the replica count, the highest exits first.
		stays := ordinalOf(node) < max(replicas, m.Ordinal)
		if node != m.self && stays && m.IsReady(ctx, m.host(node)) {
			ready++
		}
	}
	if ready <= len(voters)/2 {
		return fmt.Errorf("only %d of %d nodes would be ready: bring the other pods back", ready, len(voters))
	}
	return nil
}
