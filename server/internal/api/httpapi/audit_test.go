package httpapi

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/server/internal/security/access"
)

// An auditRecorder keeps what would be in the audit log.
type auditRecorder struct {
	mu   sync.Mutex // guards said
	said []string
}

func (a *auditRecorder) add(parts ...string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.said = append(a.said, strings.Join(parts, " "))
}

func (a *auditRecorder) Denied(c *access.Client, via string, o access.Operation, resource access.Resource) {
	a.add("denied", string(c.Principal), via, o.String(), resource.String())
}

func (a *auditRecorder) LoginFailed(c *access.Client, via, user string) {
	a.add("login", c.Host, via, user)
}
func (*auditRecorder) Changed(*access.Client, string, ...access.Change) {}

func TestRefusalsAreAudited(t *testing.T) {
	audit := &auditRecorder{}
	control := &access.Control{
		Authorizer: &access.Authorizer{Rules: func() *access.Rules { return &access.Rules{} }}, Auditor: audit,
	}
	withServer(t, Config{Access: control}, func(g *testServer) {
		for target, status := range map[string]int{"/health/live": 200, "/openapi.yaml": 200, "/metrics": 403, streamPath: 403} {
			if got := g.request("GET", target, ""); got.status != status {
				t.Errorf("%s: %d %s", target, got.status, got.body)
			}
		}
		if got := g.request("GET", "/metrics", "", "Authorization", "Basic YWRhOng="); got.status != 401 {
			t.Errorf("a password in clear text: %d %s", got.status, got.body)
		}
	})
	slices.Sort(audit.said)
	if want := []string{
		"denied User:ANONYMOUS GET /metrics Describe the cluster",
		`denied User:ANONYMOUS GET /v1/topics/{topic}/streams/{stream} Read Topic "order-events"`,
		"login client GET /metrics ada",
	}; !slices.Equal(audit.said, want) {
		t.Errorf("recorded %q, wanted %q", audit.said, want)
	}
}
