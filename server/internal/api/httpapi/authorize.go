package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A permission is what a client needs for a route. It is what Kafka's requests for the same thing need.
type permission struct {
	everybody bool // even those who would have to log in
	operation access.Operation
	resource  func(*httpserver.Request) access.Resource // nil: none, whoever is logged in may have it
	// also checks whatever else can be decided without the body. It may be nil.
	also func(*Server, *httpserver.Request) error
	// readsTopics marks a route that has no resource, and returns events of the topics that the client may read.
	readsTopics bool
}

var (
	everybody = permission{everybody: true}
	// anyUser is for responses that reveal nothing, or list only what the client may describe.
	anyUser     = permission{}
	queueWorker = permission{operation: access.Read, resource: topicOf, also: mayReadGroup}
)

func onTopic(o access.Operation) permission   { return permission{operation: o, resource: topicOf} }
func onGroup(o access.Operation) permission   { return permission{operation: o, resource: groupOf} }
func onCluster(o access.Operation) permission { return permission{operation: o, resource: theCluster} }

func mayReadGroup(s *Server, r *httpserver.Request) error {
	return s.checkClient(r, access.Read, groupOf(r))
}

func mayCreateSomeTopic(s *Server, r *httpserver.Request) error {
	if s.authorizer().AllowsSome(clientOf(r), access.Create, access.Topic) {
		return nil
	}
	if err := s.checkClient(r, access.Create, access.TheCluster); err != nil {
		return fmt.Errorf("a new topic needs the permission Create on that topic, or else on the cluster: %w", err)
	}
	return nil
}

func mayAlterTopic(s *Server, r *httpserver.Request) error {
	if s.allows(r, access.Alter, topicOf(r)) {
		return nil
	}
	return s.checkClient(r, access.AlterConfigs, topicOf(r))
}

func theCluster(*httpserver.Request) access.Resource { return access.TheCluster }

func topicOf(r *httpserver.Request) access.Resource { return topicNamed(r.Variable("topic")) }

func topicNamed(name string) access.Resource { return access.Resource{Type: access.Topic, Name: name} }

func groupOf(r *httpserver.Request) access.Resource {
	return access.Resource{Type: access.Group, Name: r.Variable("group")}
}

// clientKey is the key of a request's *access.Client among its user values.
type clientKey struct{}

// rulesKey is the key of the users and ACLs with which a request began.
type rulesKey struct{}

// guard returns the handler of a route that asks first whether the client may have it. Without access control it is the handler itself.
func (s *Server) guard(needed permission, next httpserver.Handler) httpserver.Handler {
	if s.config.Access == nil {
		return next
	}
	return func(r *httpserver.Request) error {
		if needed.everybody {
			return next(r)
		}
		if err := s.awaitRules(r.Context); err != nil {
			return err
		}
		r.HTTP.SetUserValue(rulesKey{}, s.config.Access.Authorizer.Rules())
		if err := s.authorize(r, needed); err != nil {
			return err
		}
		err := next(r)
		// A read may have waited for events, which a client must not get after it has lost its access.
		if isRead := needed.operation == access.Read && (r.HTTP.IsGet() || r.HTTP.IsHead()) || needed.readsTopics; !isRead {
			return err
		}
		if revoked := s.reauthorize(r, needed); revoked != nil {
			discardEvents(&r.HTTP.Response)
			return revoked
		}
		return err
	}
}

// authorize identifies the client of a request, and returns an error unless it has a permission.
func (s *Server) authorize(r *httpserver.Request, needed permission) error {
	if err := s.checkLease(r); err != nil {
		return err
	}
	client, err := s.authenticate(r)
	if err == nil && needed.resource != nil {
		err = s.check(r, client, needed.operation, needed.resource(r))
	}
	if err != nil {
		return err
	}
	if r.HTTP.SetUserValue(clientKey{}, client); needed.also != nil {
		return needed.also(s, r)
	}
	return nil
}

// reauthorize returns an error if a request that went through guard has lost its login or a permission since.
func (s *Server) reauthorize(r *httpserver.Request, needed permission) error {
	if s.config.Access == nil {
		return nil
	}
	err := checkSession(r.Session)
	if err == nil && (r.HTTP.UserValue(rulesKey{}) != s.config.Access.Authorizer.Rules() || s.checkLease(r) != nil) {
		err = s.authorize(r, needed)
	}
	return err
}

func checkSession(session httpserver.Session) error {
	if session != nil && session.Ended() {
		return fmt.Errorf("%w: the session has ended", errNotAuthenticated)
	}
	return nil
}

// checkLease returns an error if a request depends on users and ACLs that may be out of date. It
// comes before the login, which stale rules could wrongly reject as well as wrongly accept.
func (s *Server) checkLease(r *httpserver.Request) error {
	principal := access.Anonymous
	if len(r.HTTP.Request.Header.Peek("Authorization")) > 0 {
		principal = ""
	} else if certificate := r.PeerCertificate(); certificate != nil && s.config.Access.Lease != nil {
		principal = s.config.Access.PrincipalOf(certificate)
	}
	return s.config.Access.CheckLease(r.Context, principal)
}

// discardEvents removes everything that a response says about a stream.
func discardEvents(response *fasthttp.Response) {
	response.ResetBody()
	for _, name := range []string{"ETag", "Stream-Version", streamStartHeader, "Link", "Remaining", "Undecoded", cursorHeader, positionHeader} {
		response.Header.Del(name)
	}
}

// awaitRules waits until a node that has just started knows the users and ACLs: before, it would refuse everybody.
func (s *Server) awaitRules(ctx context.Context) error {
	if !s.config.Access.Lease.IsStarting() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.config.RequestTimeout)
	defer cancel()
	if s.broker.awaitMetadata(ctx); ctx.Err() != nil {
		return fmt.Errorf("users and ACLs are not known yet: %w", apierr.ErrLeaderNotAvailable)
	}
	return nil
}

// check returns an error unless a client may do what a request is for. The audit log gets the refusal.
func (s *Server) check(r *httpserver.Request, client *access.Client, o access.Operation, resource access.Resource) error {
	err := s.config.Access.Authorizer.Check(client, o, resource)
	if err != nil {
		s.config.Access.Denied(client, r.Route(), o, resource)
	}
	return err
}

// checkClient is check for the client of a request that went through guard.
func (s *Server) checkClient(r *httpserver.Request, o access.Operation, resource access.Resource) error {
	if s.config.Access == nil {
		return nil
	}
	return s.check(r, clientOf(r), o, resource)
}

// clientOf returns the client of a request that went through guard.
func clientOf(r *httpserver.Request) *access.Client {
	client, ok := r.HTTP.UserValue(clientKey{}).(*access.Client)
	if !ok {
		panic("BUG: " + r.Route() + " has no client")
	}
	return client
}

// allows reports whether the client of a request that went through guard may do something that decides on a part of the response.
func (s *Server) allows(r *httpserver.Request, o access.Operation, resource access.Resource) bool {
	return s.config.Access == nil || s.config.Access.Authorizer.Allows(clientOf(r), o, resource)
}

// operationsOn returns the names of the operations that the client may carry out on a resource.
func (s *Server) operationsOn(r *httpserver.Request, resource access.Resource) []string {
	names := []string{}
	for _, o := range access.Operations(resource.Type) {
		if s.allows(r, o, resource) {
			names = append(names, o.String())
		}
	}
	return names
}

// recordChange records an administrative action in the audit log. A node without access control has
// none, and uses its own log.
func (s *Server) recordChange(r *httpserver.Request, o access.Operation, resource access.Resource, details map[string]any, err error) {
	if s.config.Access != nil {
		s.config.Access.Changed(clientOf(r), r.Route(), access.Change{Operation: o, Resource: resource, Details: details, Rejected: s.isRejection(err)}, err)
	} else if err == nil || errors.Is(err, apierr.ErrTimedOut) || errors.Is(err, errPartlyDone) {
		s.logger.Info("http: administrative change", "route", r.Route(), "name", truncate(resource.Name), "remote", r.RemoteHost(),
			"details", jsonOf(details), "confirmed", err == nil)
	}
}

var errPartlyDone = errors.New("partly done")

// afterEffect marks the error, if any, of a request that has changed something all the same.
func afterEffect(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errPartlyDone, err)
}

// isRejection reports whether a request has changed nothing. Its own fault, unlike a timeout, leaves no doubt.
func (s *Server) isRejection(err error) bool {
	return err != nil && !errors.Is(err, errPartlyDone) && s.asProblem(err).Status < fasthttp.StatusInternalServerError
}

func jsonOf(details map[string]any) string {
	text, _ := json.Marshal(details) // They have only strings and numbers.
	return string(text)
}

// toResponse returns the response to an error, with the header that 401 needs.
func (s *Server) toResponse(r *httpserver.Request, err error) *problem {
	p := s.toProblem(err)
	if p.Status == fasthttp.StatusUnauthorized && !r.OwnLogin {
		s.challenge(r)
	}
	if p.Status == fasthttp.StatusUnauthorized && r.Session != nil {
		r.Session.End()
	}
	return p
}
