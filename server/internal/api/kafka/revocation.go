package kafka

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A request is checked against the current users and ACLs when it arrives. This file applies a
// revocation to idle connections and to requests that are already waiting.

// revocationInterval is the time between two checks of all connections. docs/security.md promises
// that a revocation takes effect within two seconds.
const revocationInterval = 500 * time.Millisecond

// A waitingRequest is a request that must stop waiting when its client loses a permission.
type waitingRequest struct {
	rules   *access.Rules // under which it was last allowed
	allowed func() bool
	cancel  context.CancelFunc
}

// accessRules returns the current users and ACLs, or nil without access control.
func (s *Server) accessRules() *access.Rules {
	if s.config.Access == nil {
		return nil
	}
	return s.config.Access.Authorizer.Rules()
}

// checkLease returns an error if a request depends on users and ACLs that may be out of date. The
// connection is then closed, which makes clients try another broker. They would give up after an
// authorization error.
func (c *connection) checkLease(key int16) error {
	if key == keyAPIVersions {
		return nil // Clients take a failure of their first request for a mismatch of TLS settings.
	}
	principal := c.client.Principal
	if key == keySASLHandshake || c.authentication.exchange != nil || c.session.Load() != nil {
		principal = ""
	}
	return c.server.config.Access.CheckLease(c.ctx, principal)
}

// enforceRevocations closes connections whose login was revoked, and interrupts requests that are
// no longer allowed. It returns when the server is closed.
func (s *Server) enforceRevocations() {
	ticker := time.NewTicker(revocationInterval)
	defer ticker.Stop()
	// A connection is closed one check after its revocation was found, so that users who change their
	// own password still receive the response. It can start no other request meanwhile.
	var revoked map[*access.Session]bool
	for {
		select {
		case <-ticker.C:
		case <-s.ctx.Done():
			return
		}
		s.mu.Lock()
		open := slices.Collect(maps.Keys(s.open))
		s.mu.Unlock()
		earlier, rules := revoked, s.accessRules()
		revoked = map[*access.Session]bool{}
		for _, c := range open {
			c.interruptIfDenied(rules)
			session := c.session.Load()
			if err := session.Check(); err != nil && earlier[session] {
				c.logClose(err)
				c.close()
			} else if err != nil {
				revoked[session] = true
			}
		}
	}
}

func (c *connection) interruptIfDenied(rules *access.Rules) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.waiting; w != nil && w.rules != rules {
		if w.rules = rules; !w.allowed() {
			w.cancel()
		}
	}
}

// whileAllowed calls wait with a request context that ends early if the rules change and allowed
// returns false. Another goroutine calls allowed, but only while wait runs.
func (r *request) whileAllowed(allowed func() bool, wait func()) {
	c, outer := r.connection, r.ctx
	set := func(w *waitingRequest) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waiting = w
	}
	ctx, cancel := context.WithCancel(outer)
	defer cancel()
	r.ctx = ctx
	set(&waitingRequest{r.rules, allowed, cancel})
	wait()
	set(nil)
	r.ctx = outer
}

// awaitGroup handles a request that waits for a group's rebalance. It reports whether the client
// was allowed to read the group both before and after the wait.
func awaitGroup[Out any](r *request, group string, next func() Out) (out Out, allowed bool) {
	if !r.allowsGroup(access.Read, group) {
		return out, false
	}
	r.whileAllowed(func() bool { return r.wouldAllow(access.Read, access.Group, group) }, func() { out = next() })
	return out, r.allowsGroup(access.Read, group)
}

// fetchWhileAllowed asks the broker for records. It stops waiting when the client may no longer
// read one of the topics, and when the client's session expires.
func (f *fetchHandler) fetchWhileAllowed() *broker.FetchResult {
	r, in := f.request, &f.brokerRequest
	if expires := r.connection.authentication.expires; !expires.IsZero() {
		in.MaxWait = min(in.MaxWait, time.Until(expires))
	}
	if r.rules == nil || in.MaxWait <= revocationInterval {
		return r.broker().Fetch(r.ctx, in)
	}
	isDenied := func(p broker.FetchPartition) bool {
		return !r.wouldAllow(access.Read, access.Topic, p.Partition.Topic().Name)
	}
	var waited *broker.FetchResult
	r.whileAllowed(func() bool { return !slices.ContainsFunc(in.Partitions, isDenied) }, func() { waited = r.broker().Fetch(r.ctx, in) })
	return waited
}

// withholdRevoked removes the partitions from a result that the client lost access to during the
// wait. It returns an error if the client's login was revoked, or the node's rules are stale.
func (f *fetchHandler) withholdRevoked(result *broker.FetchResult) error {
	c := f.request.connection
	if err := c.checkLease(keyFetch); err != nil {
		return err
	}
	if c.server.accessRules() == f.request.rules {
		return nil
	}
	var reads topicAccess
	for i, p := range f.brokerRequest.Partitions {
		if err := reads.check(c, "fetch", access.Read, p.Partition.Topic().Name); err != nil {
			result.Partitions[i] = broker.FetchedPartition{Err: err, HighWatermark: -1, LogStartOffset: -1, StableOffset: -1}
		}
	}
	return c.session.Load().Check()
}
