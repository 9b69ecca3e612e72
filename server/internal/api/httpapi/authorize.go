package httpapi

import (
	"context"
	"fmt"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A guard decides what the client of a request may do.
type guard struct {
	control       *access.Control // nil: everybody may do everything
	logins        *logins
	awaitMetadata func(context.Context) // see brokerAPI
	timeout       time.Duration         // of that wait
}

// isActive reports whether the node has access control.
func (g *guard) isActive() bool { return g.control != nil }

// clientKey is the key of a request's *access.Client among its user values.
type clientKey struct{}

// rulesKey is the key of the users and ACLs with which a request began.
type rulesKey struct{}

// protect returns the handler of a route that asks first whether the client may have it. Without access control it is the handler itself.
func (g *guard) protect(needed permission, next httpserver.Handler) httpserver.Handler {
	if g.control == nil {
		return next
	}
	return func(r *httpserver.Request) error {
		if needed.everybody {
			return next(r)
		}
		if err := g.awaitRules(r.Context); err != nil {
			return err
		}
		r.HTTP.SetUserValue(rulesKey{}, g.control.Authorizer.Rules())
		if err := g.authorize(r, needed); err != nil {
			return err
		}
		err := next(r)
		// A read may have waited for events, which a client must not get after it has lost its access.
		if isRead := needed.operation == access.Read && (r.HTTP.IsGet() || r.HTTP.IsHead()) || needed.readsTopics; !isRead {
			return err
		}
		if revoked := g.reauthorize(r, needed); revoked != nil {
			discardEvents(&r.HTTP.Response)
			return revoked
		}
		return err
	}
}

// authorize identifies the client of a request, and returns an error unless it has a permission.
func (g *guard) authorize(r *httpserver.Request, needed permission) error {
	if err := g.logins.checkLease(r); err != nil {
		return err
	}
	client, err := g.logins.authenticate(r)
	if err == nil && needed.resource != nil {
		err = g.check(r, client, needed.operation, needed.resource(r))
	}
	if err != nil {
		return err
	}
	if r.HTTP.SetUserValue(clientKey{}, client); needed.also != nil {
		return needed.also(g, r)
	}
	return nil
}

// reauthorize returns an error if a request that went through the guard has lost its login or a permission since.
func (g *guard) reauthorize(r *httpserver.Request, needed permission) error {
	if g.control == nil {
		return nil
	}
	err := checkSession(r.Session)
	if err == nil && (r.HTTP.UserValue(rulesKey{}) != g.control.Authorizer.Rules() || g.logins.checkLease(r) != nil) {
		err = g.authorize(r, needed)
	}
	return err
}

// discardEvents removes everything that a response says about a stream.
func discardEvents(response *fasthttp.Response) {
	response.ResetBody()
	for _, name := range []string{"ETag", "Stream-Version", streamStartHeader, "Link", "Remaining", "Undecoded", cursorHeader, positionHeader} {
		response.Header.Del(name)
	}
}

// awaitRules waits until a node that has just started knows the users and ACLs: before, it would refuse everybody.
func (g *guard) awaitRules(ctx context.Context) error {
	if !g.control.Lease.IsStarting() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	if g.awaitMetadata(ctx); ctx.Err() != nil {
		return fmt.Errorf("users and ACLs are not known yet: %w", apierr.ErrLeaderNotAvailable)
	}
	return nil
}

// check returns an error unless a client may do what a request is for. The audit log gets the refusal.
func (g *guard) check(r *httpserver.Request, client *access.Client, o access.Operation, resource access.Resource) error {
	err := g.control.Authorizer.Check(client, o, resource)
	if err != nil {
		g.control.Denied(client, r.Route(), o, resource)
	}
	return err
}

// checkClient is check for the client of a request that went through the guard.
func (g *guard) checkClient(r *httpserver.Request, o access.Operation, resource access.Resource) error {
	if g.control == nil {
		return nil
	}
	return g.check(r, clientOf(r), o, resource)
}

// clientOf returns the client of a request that went through the guard.
func clientOf(r *httpserver.Request) *access.Client {
	client, ok := r.HTTP.UserValue(clientKey{}).(*access.Client)
	if !ok {
		panic("BUG: " + r.Route() + " has no client")
	}
	return client
}

// allows reports whether the client of a request that went through the guard may do something that decides on a part of the response.
func (g *guard) allows(r *httpserver.Request, o access.Operation, resource access.Resource) bool {
	return g.control == nil || g.control.Authorizer.Allows(clientOf(r), o, resource)
}

// operationsOn returns the names of the operations that the client may carry out on a resource.
func (g *guard) operationsOn(r *httpserver.Request, resource access.Resource) []string {
	names := []string{}
	for _, o := range access.Operations(resource.Type) {
		if g.allows(r, o, resource) {
			names = append(names, o.String())
		}
	}
	return names
}

// authorizer returns the node's authorizer. It is nil, and allows everything, without access control.
func (g *guard) authorizer() *access.Authorizer {
	if g.control == nil {
		return nil
	}
	return g.control.Authorizer
}

// maySeeReasons reports whether a request, which did not have to log in, may learn why the node is not ready.
func (g *guard) maySeeReasons(r *httpserver.Request) bool {
	if g.control == nil {
		return true
	}
	if g.logins.checkLease(r) != nil {
		return false
	}
	client, err := g.logins.authenticate(r)
	return err == nil && g.control.Authorizer.Allows(client, access.Describe, access.TheCluster)
}

// userOf returns the name of the user whose quotas apply to a request.
func (g *guard) userOf(r *httpserver.Request) string {
	if g.control == nil {
		return access.Anonymous.Name()
	}
	return clientOf(r).Principal.Name()
}

// callerOf returns the client of a request as the queues know it.
func (g *guard) callerOf(r *httpserver.Request) queue.Caller {
	if g.control == nil {
		return queue.Caller{}
	}
	return queue.Caller{Client: clientOf(r), Via: r.Route()}
}
