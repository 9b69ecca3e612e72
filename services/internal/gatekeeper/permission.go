package gatekeeper

// A Permission is what a caller needs for a route. The zero value requires only a login.
type Permission struct {
	everybody bool     // may have it, without a login
	public    bool     // likewise, and the details of errors are not hidden
	operation string   // of Kafka's ACLs; "": a login is enough
	resources []string // all that the operation must be allowed for
	// orOnTopic also admits a caller who has the operation on the service's topic. One guard may stand before
	// several services, so the handler names that topic, with web.Request.CheckTopic.
	orOnTopic bool
}

const theCluster = "cluster"

// Public requires nothing, for a route that checks its callers itself.
func Public() Permission { return Permission{public: true} }

// OnCluster requires an operation on the cluster.
func OnCluster(operation string) Permission {
	return Permission{operation: operation, resources: []string{theCluster}}
}

// OnTopics requires an operation on each of the topics.
func OnTopics(operation string, topics ...string) Permission {
	p := Permission{operation: operation}
	for _, topic := range topics {
		p.resources = append(p.resources, "topic:"+topic)
	}
	return p
}

var changeParked = Permission{operation: "alter", resources: []string{theCluster}, orOnTopic: true}

// operations are the permissions for the routes that every service has.
var operations = map[string]Permission{
	"GET /healthz":            {everybody: true},
	"GET /readyz":             {everybody: true}, // the reasons are for those who may describe the cluster
	"GET /metrics":            OnCluster("describe"),
	"GET /ops/status":         OnCluster("describe"),
	"GET /ops/aside":          OnCluster("describe"),
	"GET /ops/parked":         OnCluster("describe"),
	"POST /ops/parked/replay": changeParked,
	"POST /ops/parked/drop":   changeParked,
	"GET /ops/calls":          OnCluster("describe"), // The handlers of both lists also require Read on the service's topic.
	"GET /ops/timers":         OnCluster("describe"),
	"POST /ops/calls/retry":   changeParked,
	"POST /ops/calls/give-up": changeParked,
	"POST /ops/timers/cancel": changeParked,
	"POST /ops/timers/move":   changeParked,
	"GET /ops/state/digest":   OnCluster("describe"),
	"GET /ops/rebuild":        OnCluster("describe"),
	"POST /ops/rebuild":       OnCluster("alter"),
}
