package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	// failedLoginDelay makes guessing passwords slow.
	failedLoginDelay = 100 * time.Millisecond
	// failedLoginLogInterval is the least time between two log lines about failed logins.
	failedLoginLogInterval = time.Second
)

// errNotAuthenticated is wrapped by all errors that are answered with 401.
var errNotAuthenticated = errors.New("not authenticated")

// logins finds out who sends a request. Its methods are called only on a node with access control.
type logins struct {
	control       *access.Control
	logger        *slog.Logger
	failureLogged atomic.Int64 // when, in nanoseconds of Unix time
}

// authenticate returns who sends a request: whom its Authorization header names, otherwise whom its certificate is for.
func (l *logins) authenticate(r *httpserver.Request) (*access.Client, error) {
	client := &access.Client{Principal: access.Anonymous, Host: r.RemoteHost()}
	authorization, err := r.Authorization()
	if err == nil && authorization != "" {
		client.Principal, err = l.login(r.Context, authorization)
	}
	if err != nil {
		return nil, l.refuseLogin(r, client, err)
	}
	if certificate := r.PeerCertificate(); authorization == "" && certificate != nil {
		client.Principal = l.control.PrincipalOf(certificate)
	}
	return client, l.admit(client)
}

// admit returns an error for those who have not said who they are, if that is required.
func (l *logins) admit(client *access.Client) error {
	if client.Principal == access.Nobody {
		return fmt.Errorf("%w: the certificate's subject yields no valid user name; use a certificate with a common name", errNotAuthenticated)
	}
	if client.Principal == access.Anonymous && l.control.Required {
		return fmt.Errorf("%w: send a user's name and password or a token, or show a client certificate", errNotAuthenticated)
	}
	return nil
}

// login returns the user that an Authorization header names.
func (l *logins) login(ctx context.Context, authorization string) (access.Principal, error) {
	scheme, token, _ := strings.Cut(authorization, " ")
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		principal, _, err := l.control.Authenticator.CheckToken(ctx, strings.TrimSpace(token))
		return principal, err
	case !strings.EqualFold(scheme, "Basic"):
		return "", errors.New("unknown scheme of the Authorization header")
	}
	user, password, ok := httpserver.ParseBasic(authorization)
	if !ok {
		return "", errors.New("malformed Authorization header")
	}
	return access.UserPrincipal(user), l.control.Authenticator.CheckPassword(user, password)
}

// refuseLogin logs why a login failed and returns the response, which does not say it.
func (l *logins) refuseLogin(r *httpserver.Request, client *access.Client, cause error) error {
	now := time.Now().UnixNano()
	if last := l.failureLogged.Load(); time.Duration(now-last).Abs() >= failedLoginLogInterval && l.failureLogged.CompareAndSwap(last, now) {
		l.logger.Warn("http: authentication failed", "remote", client.Host, "error", cause)
	}
	authorization := string(r.HTTP.Request.Header.Peek("Authorization"))
	user, _, _ := httpserver.ParseBasic(authorization)
	if scheme, token, _ := strings.Cut(authorization, " "); strings.EqualFold(scheme, "Bearer") {
		user = l.control.Authenticator.ClaimedUser(strings.TrimSpace(token))
	}
	l.control.LoginFailed(client, r.Route(), user)
	if errors.Is(cause, access.ErrProviderUnavailable) {
		return access.ErrProviderUnavailable // The details are only for the log.
	}
	timer := time.NewTimer(failedLoginDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-r.Context.Done():
	}
	if errors.Is(cause, httpserver.ErrClearCredentials) { // which says nothing about users
		return fmt.Errorf("%w: %w", errNotAuthenticated, cause)
	}
	return fmt.Errorf("%w: invalid credentials", errNotAuthenticated)
}

// challenge says in the response to a client that has to log in how it can.
func (l *logins) challenge(r *httpserver.Request) {
	header := &r.HTTP.Response.Header
	header.Set("WWW-Authenticate", `Basic realm="stela", charset="UTF-8"`)
	if authenticator := l.control.Authenticator; authenticator != nil && authenticator.OAuth != nil {
		header.Add("WWW-Authenticate", `Bearer realm="stela"`)
	}
}

// checkLease returns an error if a request depends on users and ACLs that may be out of date. It
// comes before the login, which stale rules could wrongly reject as well as wrongly accept.
func (l *logins) checkLease(r *httpserver.Request) error {
	principal := access.Anonymous
	if len(r.HTTP.Request.Header.Peek("Authorization")) > 0 {
		principal = ""
	} else if certificate := r.PeerCertificate(); certificate != nil && l.control.Lease != nil {
		principal = l.control.PrincipalOf(certificate)
	}
	return l.control.CheckLease(r.Context, principal)
}

func checkSession(session httpserver.Session) error {
	if session != nil && session.Ended() {
		return fmt.Errorf("%w: the session has ended", errNotAuthenticated)
	}
	return nil
}
