// Package gatekeeper guards the HTTP routes of a service with the ACLs of the log.
package gatekeeper

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/redact"
	"github.com/stela-db/stela/services/web"
)

const (
	// answerMaxAge is how long an answer of the log counts, and so how long a caller may go on whose permission was revoked.
	answerMaxAge = 5 * time.Second
	// maxAnswers bounds the answers that are remembered.
	maxAnswers = 10_000
	// askTimeout bounds a question to one node.
	askTimeout = 2 * time.Second
	// maxAnswerBytes bounds a node's answer.
	maxAnswerBytes = 64 << 10
	anonymous      = "User:ANONYMOUS"
)

// A gatekeeper lets callers of the services do what the log's ACLs allow them. It has no users and rules of its own: a node says who
// the caller is, and whether it may do this.
type gatekeeper struct {
	permissions map[string]Permission // by route

	nodes  []string
	scheme string       // of the nodes' URLs
	own    *http.Client // asks as the services themselves
	caller *http.Client // sends the caller's credentials
	secret string       // of this process, for the keys of answers
	logger *slog.Logger
	node   atomic.Uint32 // index of the node that answered last

	mu      sync.Mutex // guards answers
	answers map[question]answer
}

// A question is whether somebody may do something.
type question struct {
	caller              [sha256.Size]byte // a keyed hash of the credentials
	host                string
	operation, resource string
}

// An answer is that of a node.
type answer struct {
	status    int // 200, 401 or 403
	detail    string
	principal string // anonymous if the node admits the caller without a login
	at        time.Time
}

// New returns a guard for the operations API and the given routes, and rejects requests for any other
// route. A service that does not log in itself uses a log that is open to everybody, so it is open
// too, and its guard is nil.
func New(log client.Config, routes map[string]Permission, logger *slog.Logger) web.Guard {
	guard, _ := NewWithCheck(log, routes, logger)
	return guard
}

// A Check returns an error unless the caller has a permission.
type Check func(r *web.Request, needed Permission) error

// NewWithCheck is New for routes whose handlers check further permissions. An open service gets two nils.
func NewWithCheck(log client.Config, routes map[string]Permission, logger *slog.Logger) (web.Guard, Check) {
	g := newGatekeeper(log, routes, logger)
	if g == nil {
		return nil, nil
	}
	return g.guard, g.check
}

// newGatekeeper returns nil for a service that does not log in.
func newGatekeeper(log client.Config, routes map[string]Permission, logger *slog.Logger) *gatekeeper {
	if login := log.Security; login.TLS == nil && login.User == "" && login.Token == nil {
		return nil
	}
	g := &gatekeeper{permissions: maps.Clone(operations), nodes: log.HTTP, logger: logger, secret: rand.Text(), answers: map[question]answer{}}
	maps.Copy(g.permissions, routes)
	if len(g.nodes) == 0 {
		g.nodes = []string{client.DefaultHTTP}
	}
	g.own, g.scheme = log.HTTPClient()
	withoutLogin := log
	withoutLogin.Security.User, withoutLogin.Security.Token = "", nil
	g.caller, _ = withoutLogin.HTTPClient()
	return g
}

// guard implements web.Guard.
func (g *gatekeeper) guard(r *web.Request, next web.Handler) error {
	needed, known := g.permissions[r.Route()]
	switch {
	case !known:
		return web.NewProblem(http.StatusForbidden, "nobody may use %s", r.Route())
	case needed.everybody:
		return g.hideReason(r, next(r))
	}
	err := g.check(r, needed)
	if problem, ok := errors.AsType[*web.Problem](err); ok && problem.Status == http.StatusForbidden && needed.orOnTopic {
		r.RequireTopic(func(topic string) error {
			if topic == "" {
				return problem
			}
			return g.check(r, OnTopics(needed.operation, topic))
		})
	} else if err != nil {
		return err
	}
	r.RestrictReads(func(topic string) bool { return g.check(r, OnTopics("read", topic)) == nil })
	return next(r)
}

// hideReason removes the detail of a failure unless the caller may know how the cluster is.
func (g *gatekeeper) hideReason(r *web.Request, err error) error {
	problem, ok := errors.AsType[*web.Problem](err)
	if !ok || g.check(r, OnCluster("describe")) == nil {
		return err
	}
	hidden := *problem
	hidden.Detail = ""
	return &hidden
}

// check returns an error unless the caller has a permission.
func (g *gatekeeper) check(r *web.Request, needed Permission) error {
	if needed.public {
		return r.CheckHost()
	}
	if len(needed.resources) == 0 {
		return g.checkOne(r, "", "")
	}
	for _, resource := range needed.resources {
		if err := g.checkOne(r, needed.operation, resource); err != nil {
			return err
		}
	}
	return nil
}

func (g *gatekeeper) checkOne(r *web.Request, operation, resource string) error {
	authorization, err := r.Authorization()
	if err != nil {
		return err
	}
	certificate := ""
	if shown := r.PeerCertificate(); shown != nil && authorization == "" {
		certificate = httpserver.FormatClientCert(shown)
	}
	asked := question{
		caller: sha256.Sum256([]byte(g.secret + authorization + "\n" + certificate)), host: r.RemoteHost(), operation: operation, resource: resource,
	}
	got, known := g.recall(asked)
	if !known {
		if got, err = g.ask(r.Context(), asked, authorization, certificate); err != nil {
			g.logger.Warn("callers cannot be checked", "error", err)
			return web.NewProblem(http.StatusServiceUnavailable, "the log does not say who may do this").WithRetryAfter(1)
		}
		g.remember(asked, got)
	}
	switch got.status {
	case http.StatusOK:
		if r.SetCaller(strings.TrimPrefix(got.principal, "User:")); got.principal == anonymous {
			return r.CheckHost()
		}
		return nil
	case http.StatusUnauthorized:
		return r.Unauthorized("%s", got.detail)
	default:
		return web.NewProblem(http.StatusForbidden, "%s", got.detail)
	}
}

func (g *gatekeeper) recall(asked question) (answer, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	got, known := g.answers[asked]
	return got, known && time.Since(got.at) < answerMaxAge
}

func (g *gatekeeper) remember(asked question, got answer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.answers) >= maxAnswers {
		clear(g.answers)
	}
	g.answers[asked] = got
}

// ask asks the nodes one after the other, beginning with the one that answered last.
func (g *gatekeeper) ask(ctx context.Context, asked question, authorization, certificate string) (answer, error) {
	query := url.Values{}
	if asked.resource != "" {
		query.Set("resource", asked.resource)
		query.Set("operation", asked.operation)
	}
	if _, err := netip.ParseAddr(asked.host); err == nil {
		query.Set("host", asked.host)
	}
	if authorization == "" && certificate == "" {
		query.Set("principal", anonymous)
	}
	first := int(g.node.Load())
	var failed error
	for i := range g.nodes {
		node := (first + i) % len(g.nodes)
		got, err := g.askNode(ctx, g.nodes[node], query.Encode(), authorization, certificate)
		if err == nil {
			g.node.Store(uint32(node))
			return got, nil
		}
		failed = errors.Join(failed, fmt.Errorf("%s: %w", g.nodes[node], err))
	}
	return answer{}, failed
}

func (g *gatekeeper) askNode(ctx context.Context, node, query, authorization, certificate string) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, network.BaseURL(g.scheme, node)+"/v1/access?"+query, http.NoBody)
	if err != nil {
		return answer{}, err
	}
	from := g.own
	if authorization != "" {
		if request.URL.Scheme != "https" && !network.IsLocalHost(request.URL.Hostname()) {
			return answer{}, httpserver.ErrClearCredentials
		}
		from = g.caller
		request.Header.Set("Authorization", authorization)
	} else if certificate != "" {
		request.Header.Set(httpserver.ClientCertHeader, certificate)
	}
	response, err := from.Do(request)
	if err != nil {
		return answer{}, redact.Error(err, redact.InHeader(authorization)...)
	}
	defer response.Body.Close()
	var body struct{ Title, Detail, Principal string }
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(&body); err != nil {
		return answer{}, fmt.Errorf("status %d: %w", response.StatusCode, err)
	}
	sent := redact.InHeader(authorization)[0] // A proxy may repeat it.
	switch body.Title, body.Detail = redact.Text(body.Title, sent), redact.Text(body.Detail, sent); response.StatusCode {
	case http.StatusOK, http.StatusUnauthorized, http.StatusForbidden:
		return answer{status: response.StatusCode, detail: body.Detail, principal: body.Principal, at: time.Now()}, nil
	}
	return answer{}, fmt.Errorf("status %d: %s: %s", response.StatusCode, body.Title, body.Detail)
}
