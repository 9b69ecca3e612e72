package httpapi

import (
	"fmt"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A permission is what a client needs for a route. It is what Kafka's requests for the same thing need.
type permission struct {
	everybody bool // even those who would have to log in
	operation access.Operation
	resource  func(*httpserver.Request) access.Resource // nil: none, whoever is logged in may have it
	// also checks whatever else can be decided without the body. It may be nil.
	also func(*guard, *httpserver.Request) error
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

func mayReadGroup(g *guard, r *httpserver.Request) error {
	return g.checkClient(r, access.Read, groupOf(r))
}

func mayCreateSomeTopic(g *guard, r *httpserver.Request) error {
	if g.authorizer().AllowsSome(clientOf(r), access.Create, access.Topic) {
		return nil
	}
	if err := g.checkClient(r, access.Create, access.TheCluster); err != nil {
		return fmt.Errorf("a new topic needs the permission Create on that topic, or else on the cluster: %w", err)
	}
	return nil
}

func mayAlterTopic(g *guard, r *httpserver.Request) error {
	if g.allows(r, access.Alter, topicOf(r)) {
		return nil
	}
	return g.checkClient(r, access.AlterConfigs, topicOf(r))
}

func theCluster(*httpserver.Request) access.Resource { return access.TheCluster }

func topicOf(r *httpserver.Request) access.Resource { return topicNamed(r.Variable("topic")) }

func topicNamed(name string) access.Resource { return access.Resource{Type: access.Topic, Name: name} }

func groupOf(r *httpserver.Request) access.Resource {
	return access.Resource{Type: access.Group, Name: r.Variable("group")}
}
