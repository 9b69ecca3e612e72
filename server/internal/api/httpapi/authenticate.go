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

const (
	// failedLoginDelay makes guessing passwords slow.
	failedLoginDelay = 100 * time.Millisecond
	// failedLoginLogInterval is the least time between two log lines about failed logins.
	failedLoginLogInterval = time.Second
)

// errNotAuthenticated is wrapped by all errors that are answered with 401.
var errNotAuthenticated = errors.New("not authenticated")

// authenticate returns who sends a request: whom its Authorization header names, otherwise whom its certificate is for.
func (s *Server) authenticate(r *httpserver.Request) (*access.Client, error) {
	client := &access.Client{Principal: access.Anonymous, Host: r.RemoteHost()}
	authorization, err := r.Authorization()
	if err == nil && authorization != "" {
		client.Principal, err = s.login(r.Context, authorization)
	}
	if err != nil {
		return nil, s.refuseLogin(r, client, err)
	}
	if certificate := r.PeerCertificate(); authorization == "" && certificate != nil {
		client.Principal = s.config.Access.PrincipalOf(certificate)
	}
	return client, s.admit(client)
}

// admit returns an error for those who have not said who they are, if that is required.
func (s *Server) admit(client *access.Client) error {
	if client.Principal == access.Nobody {
		return fmt.Errorf("%w: the certificate's subject yields no valid user name; use a certificate with a common name", errNotAuthenticated)
	}
	if client.Principal == access.Anonymous && s.config.Access.Required {
		return fmt.Errorf("%w: send a user's name and password or a token, or show a client certificate", errNotAuthenticated)
	}
	return nil
}

// login returns the user that an Authorization header names.
func (s *Server) login(ctx context.Context, authorization string) (access.Principal, error) {
	scheme, token, _ := strings.Cut(authorization, " ")
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		principal, _, err := s.config.Access.Authenticator.CheckToken(ctx, strings.TrimSpace(token))
		return principal, err
	case !strings.EqualFold(scheme, "Basic"):
		return "", errors.New("unknown scheme of the Authorization header")
	}
	user, password, ok := httpserver.ParseBasic(authorization)
	if !ok {
		return "", errors.New("malformed Authorization header")
	}
	return access.UserPrincipal(user), s.config.Access.Authenticator.CheckPassword(user, password)
}

// refuseLogin logs why a login failed and returns the response, which does not say it.
func (s *Server) refuseLogin(r *httpserver.Request, client *access.Client, cause error) error {
	now := time.Now().UnixNano()
	if last := s.loginFailureLogged.Load(); time.Duration(now-last).Abs() >= failedLoginLogInterval && s.loginFailureLogged.CompareAndSwap(last, now) {
		s.logger.Warn("http: authentication failed", "remote", client.Host, "error", cause)
	}
	authorization := string(r.HTTP.Request.Header.Peek("Authorization"))
	user, _, _ := httpserver.ParseBasic(authorization)
	if scheme, token, _ := strings.Cut(authorization, " "); strings.EqualFold(scheme, "Bearer") {
		user = s.config.Access.Authenticator.ClaimedUser(strings.TrimSpace(token))
	}
	s.config.Access.LoginFailed(client, r.Route(), user)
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
func (s *Server) challenge(r *httpserver.Request) {
	header := &r.HTTP.Response.Header
	header.Set("WWW-Authenticate", `Basic realm="stela", charset="UTF-8"`)
	if authenticator := s.config.Access.Authenticator; authenticator != nil && authenticator.OAuth != nil {
		header.Add("WWW-Authenticate", `Bearer realm="stela"`)
	}
}
