package httpapi

import (
	"log/slog"
	"slices"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A router adds the routes of the handlers to the server, behind the checks that all routes share.
type router struct {
	http    *httpserver.Server
	counted *metrics.HTTP
	broker  *broker.Broker
	guard   *guard
	history *histories
	quotas  *throttler
	memory  *responseMemory
	logger  *slog.Logger
}

// topicPattern starts the paths of a topic and of everything in it.
const topicPattern = "/v1/topics/{topic+}"

// add adds a route with its name in the metrics and its permission. The handler checks the permissions
// that depend on the query or the body, which a comment at the call names.
func (rt *router) add(method, path, name string, needed permission, handler httpserver.Handler) {
	if !slices.Contains(healthRoutes, name) {
		if method == fasthttp.MethodGet {
			handler = rt.memory.bound(handler)
		}
		handler = rt.fromFloorOn(handler)
	}
	rt.handle(method, path, name, rt.checked(needed, handler))
}

// addThrottled is add for a route that counts towards a quota.
func (rt *router) addThrottled(method, path, name string, needed permission, quota access.QuotaType, handler httpserver.Handler) {
	rt.add(method, path, name, needed, rt.quotas.throttle(quota, handler))
}

// addSubscribable adds a read of a topic's events that a client may turn into a subscription.
func (rt *router) addSubscribable(path, name string, handler httpserver.Handler) {
	handler = rt.checked(onTopic(access.Read), rt.fromFloorOn(rt.quotas.throttle(access.ConsumerByteRate, handler)))
	rt.handle("GET", path, name, keepSubscribersTrying(rt.logger, handler))
}

// addHint says what to do instead of a request that is not served.
func (rt *router) addHint(method, path, hint string) {
	rt.http.Handle(httpserver.Route{Method: method, Path: path, Hint: hint})
}

func (rt *router) checked(needed permission, handler httpserver.Handler) httpserver.Handler {
	return rt.forThisCluster(rt.guard.protect(needed, rt.history.withHeader(afterBody(handler))))
}

func (rt *router) handle(method, path, name string, handler httpserver.Handler) {
	rt.http.Handle(httpserver.Route{
		Method: method, Path: path, Handler: handler, Metrics: rt.counted.Route(name), Probe: slices.Contains(probeRoutes, name),
	})
}

// probeRoutes are served however busy the node is, because an orchestrator kills a node that fails them.
var probeRoutes = []string{"live", "ready", "metrics"}

// healthRoutes are served at every feature level, because they tell why a node is not ready.
var healthRoutes = []string{"live", "ready", "metrics", "cluster", "cluster_health"}

// fromFloorOn keeps requests from a handler until the metadata has reached the lowest level at which nodes work.
func (rt *router) fromFloorOn(handler httpserver.Handler) httpserver.Handler {
	if rt.broker == nil {
		return handler
	}
	return func(r *httpserver.Request) error {
		if err := rt.broker.Metadata().AwaitFloor(r.Context); err != nil {
			return err
		}
		return handler(r)
	}
}

// onceCaughtUp keeps requests from a handler that goes through all topics or queues, until the node knows them all.
func (rt *router) onceCaughtUp(handler httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		resume := quotaOf(r).pause()
		if err := rt.broker.Metadata().CheckCaughtUp(r.Context); err != nil {
			return err
		}
		resume()
		return handler(r)
	}
}

// clusterHeader names the cluster that a request is for. A client that knows its cluster from the
// Kafka API sends it, since its HTTP address may be a default that belongs to another cluster.
const clusterHeader = "Stela-Cluster"

// forThisCluster rejects requests for another cluster before the handler sees them.
func (rt *router) forThisCluster(handler httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		wanted := r.HTTP.Request.Header.Peek(clusterHeader)
		if len(wanted) == 0 {
			return handler(r)
		}
		switch rt.broker.ClusterID() {
		case string(wanted):
			return handler(r)
		case "":
			return newProblem(fasthttp.StatusServiceUnavailable, "not-ready", "the node is not ready", "the node has not joined a cluster yet")
		}
		return newProblem(fasthttp.StatusMisdirectedRequest, "other-cluster", "the node belongs to another cluster",
			"this node is not in cluster %q", truncate(string(wanted)))
	}
}

// afterBody returns a handler that runs only for a complete request, also on routes that ignore the body.
func afterBody(next httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		var err error
		if r.HTTP.IsGet() || r.HTTP.IsHead() || r.HTTP.IsDelete() {
			err = r.SkipBody()
		} else {
			_, err = r.Body()
		}
		if err != nil {
			return err
		}
		return next(r)
	}
}
