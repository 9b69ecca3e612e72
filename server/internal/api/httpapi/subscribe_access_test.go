package httpapi_test

import (
	"encoding/base64"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// subscribe subscribes to the topic orders with the given Authorization header.
func (n *securedNode) subscribe(authorization string) *feed {
	n.t.Helper()
	if _, err := n.admin.CreateTopic(n.t.Context(), 1, 1, map[string]*string{"eventstore.enable": new("true")}, "orders"); err != nil {
		n.t.Fatal(err)
	}
	n.allow(acl("alice", "orders", kadm.OpRead))
	config := n.tls.Clone()
	config.GetClientCertificate, config.ServerName = nil, "n1"
	client := &http.Client{Transport: &http.Transport{DialContext: n.dial, TLSClientConfig: config}}
	return openFeed(n.t, client, "https://n1:9644"+topicEvents, "Authorization", authorization)
}

func TestSubscriptionAfterRevocation(t *testing.T) {
	for name, test := range map[string]struct {
		change  func(*securedNode)
		idle    bool
		problem string
	}{
		"ACL removed": {problem: "not-authorized", change: func(n *securedNode) {
			if _, err := n.admin.DeleteACLs(n.t.Context(), acl("alice", "orders", kadm.OpRead)); err != nil {
				n.t.Fatal(err)
			}
		}},
		"new password while idle": {problem: "not-authenticated", idle: true, change: func(n *securedNode) { n.addUser("alice", "other") }},
		"another user added":      {change: func(n *securedNode) { n.addUser("bob", "secret") }},
	} {
		t.Run(name, func(t *testing.T) {
			withSecuredNode(t, func(n *securedNode) {
				n.addUser("alice", "secret")
				f := n.subscribe("Basic " + base64.StdEncoding.EncodeToString([]byte("alice:secret")))
				defer f.close()
				f.next()
				test.change(n)
				if !test.idle {
					if status, _, text := n.request(who{certificate: true}, "POST", "/v1/topics/orders/streams/1", "["+event("1", "1")+"]", "Content-Type", batch); status != 201 {
						n.t.Fatalf("append: %d %s", status, text)
					}
				}
				if test.problem != "" {
					f.wantProblem(test.problem)
				} else if m := f.nextData(); m.event != "" {
					n.t.Errorf("got %+v", m)
				}
			})
		})
	}
}
