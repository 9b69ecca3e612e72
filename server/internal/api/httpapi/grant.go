package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A grant is the permission for a subscription or a backup. These outlive their requests, so the
// permission is checked again before everything that is sent.
type grant struct {
	logins        *logins
	client        *access.Client
	authorization string             // the request's header
	session       httpserver.Session // may be nil
	route         string
	operation     access.Operation
	resource      access.Resource

	verified bool          // whether rules and expires are set
	rules    *access.Rules // under which the credentials were last verified
	expires  time.Time     // of a token; zero for other credentials
}

// grantOf returns the grant of a request that went through the guard, or nil without access control.
func (g *guard) grantOf(r *httpserver.Request, o access.Operation, resource access.Resource) *grant {
	if g.control == nil {
		return nil
	}
	return &grant{
		logins: g.logins, client: clientOf(r), authorization: r.Header("Authorization"), session: r.Session, route: r.Route(), operation: o, resource: resource,
	}
}

// renew returns an error if the grant no longer holds. A nil grant always holds.
func (g *grant) renew(ctx context.Context) error {
	if g == nil {
		return nil
	}
	if err := checkSession(g.session); err != nil {
		return err
	}
	control, leaseFor := g.logins.control, g.client.Principal
	if g.authorization != "" {
		leaseFor = "" // as in checkLease
	}
	if err := control.CheckLease(ctx, leaseFor); err != nil {
		return err
	}
	if rules := control.Authorizer.Rules(); g.authorization != "" && (!g.verified || rules != g.rules) {
		var err error
		if scheme, token, _ := strings.Cut(g.authorization, " "); strings.EqualFold(scheme, "Bearer") {
			_, g.expires, err = control.Authenticator.CheckToken(ctx, strings.TrimSpace(token))
		} else {
			_, err = g.logins.login(ctx, g.authorization)
		}
		if errors.Is(err, access.ErrProviderUnavailable) {
			return access.ErrProviderUnavailable
		}
		if err != nil {
			return fmt.Errorf("%w: the credentials are no longer valid", errNotAuthenticated)
		}
		g.verified, g.rules = true, rules
	}
	if !g.expires.IsZero() && !time.Now().Before(g.expires) {
		return fmt.Errorf("%w: the token has expired; subscribe again with a new one", errNotAuthenticated)
	}
	err := control.Authorizer.Check(g.client, g.operation, g.resource)
	if err != nil {
		control.Denied(g.client, g.route, g.operation, g.resource)
	}
	return err
}
