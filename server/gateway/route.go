package gateway

import (
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/access"
	"github.com/stela-db/stela/server/membership"
)

// addRoutes adds all routes.
func (s *Server) addRoutes() {
	serve := func(method, path, name string, handler httpserver.Handler) {
		handler = s.forThisCluster(s.guard(name, s.withHistory(afterBody(handler))))
		if name == "stream_read" || name == "topic_read" {
			handler = s.keepSubscribersTrying(handler)
		}
		s.http.Handle(httpserver.Route{Method: method, Path: path, Handler: handler, Metrics: s.counted.Route(name)})
	}
	hint := func(method, path, hint string) {
		s.http.Handle(httpserver.Route{Method: method, Path: path, Hint: hint})
	}
	const topic, group, queue = "/v1/topics/{topic+}", "/v1/groups/{group}", "/v1/queues/{group}"
	const node = "/v1/cluster/nodes/{node}"
	const stream = "/v1/topics/{topic+}/streams/{stream}" // a stream's name is the key of its records, which may be empty
	serve("GET", "/health/live", "live", s.live)
	serve("GET", "/health/ready", "ready", s.ready)
	serve("GET", "/metrics", "metrics", s.metrics)
	serve("GET", "/openapi.yaml", "openapi", s.openapi)
	serve("GET", "/v1/access", "access", s.access)
	serve("GET", "/v1/cluster", "cluster", s.cluster)
	serve("GET", "/v1/topics", "topics", s.topics)
	serve("POST", stream, "stream_append", s.throttle(access.ProducerByteRate, s.append))
	serve("GET", stream, "stream_read", s.throttle(access.ConsumerByteRate, s.read))
	serve("GET", "/v1/topics/{topic+}/streams", "stream_list", s.throttle(access.ConsumerByteRate, s.listStreams))
	serve("GET", "/v1/topics/{topic+}/events", "topic_read", s.throttle(access.ConsumerByteRate, s.readTopic))
	serve("POST", "/v1/topics/{topic+}/append", "topic_append", s.throttle(access.ProducerByteRate, s.appendAtomic))
	serve("DELETE", stream, "stream_truncate", s.throttle(access.ProducerByteRate, s.truncateStream))
	serve("GET", stream+"/erasure", "stream_erasure", s.throttle(access.ConsumerByteRate, s.erasureStatus))
	serve("GET", topic+"/replay", "stream_replay", s.throttle(access.ConsumerByteRate, s.replayStreams))
	serve("GET", topic+"/records", "records_read", s.throttle(access.ConsumerByteRate, s.readRecords))
	serve("POST", topic+"/records", "records_write", s.throttle(access.ProducerByteRate, s.writeRecords))
	serve("GET", "/v1/story", "story", s.throttle(access.ConsumerByteRate, s.story))

	serve("POST", topic+"/queues/{group}/receive", "queue_receive", s.throttle(access.ConsumerByteRate, s.receive))
	serve("POST", topic+"/queues/{group}/acknowledge", "queue_acknowledge", s.throttle(access.RequestPercentage, s.acknowledge))
	serve("GET", topic+"/queues/{group}/messages", "queue_messages", s.throttle(access.ConsumerByteRate, s.listMessages))
	serve("DELETE", topic+"/queues/{group}/messages/{partition}/{offset}", "queue_cancel", s.throttle(access.RequestPercentage, s.cancelMessage))
	serve("GET", "/v1/queues", "queues", s.throttle(access.RequestPercentage, s.queues))
	serve("GET", queue, "queue_describe", s.throttle(access.RequestPercentage, s.describeQueue))
	serve("PUT", queue, "queue_declare", s.throttle(access.RequestPercentage, s.declareQueue))
	serve("DELETE", queue, "queue_delete", s.deleteQueue)
	serve("POST", queue+"/reset", "queue_reset", s.resetQueue)
	serve("POST", queue+"/redrive", "queue_redrive", s.throttle(access.RequestPercentage, s.redrive))

	serve("POST", "/v1/topics", "topic_create", s.createTopic)
	serve("GET", topic, "topic_describe", s.throttle(access.RequestPercentage, s.describeTopic))
	serve("PATCH", topic, "topic_alter", s.alterTopic)
	serve("DELETE", topic, "topic_delete", s.deleteTopic)
	serve("GET", "/v1/groups", "groups", s.throttle(access.RequestPercentage, s.groups))
	serve("GET", group, "group_describe", s.throttle(access.RequestPercentage, s.describeGroup))
	serve("DELETE", group, "group_delete", s.deleteGroup)
	serve("GET", group+"/reset", "group_reset_preview", s.throttle(access.RequestPercentage, s.previewReset))
	serve("PUT", group+"/offsets", "group_offsets", s.setOffsets)
	serve("GET", "/v1/transactions", "transactions", s.throttle(access.RequestPercentage, s.transactions))
	serve("GET", "/v1/cluster/health", "cluster_health", s.throttle(access.RequestPercentage, s.clusterHealth))
	serve("GET", "/v1/cluster/nodes", "nodes", s.nodes)
	serve("DELETE", node, "node_remove", s.changeNode((*membership.Service).Remove))
	serve("PUT", node+"/drain", "node_drain", s.changeNode((*membership.Service).Drain))
	serve("DELETE", node+"/drain", "node_resume", s.changeNode((*membership.Service).Resume))
	serve("GET", "/v1/backup", "backup", s.backup)
	serve("GET", "/v1/tier/verification", "tier_verify", s.verifyTier)
	serve("PUT", "/v1/tier/adoption", "tier_adopt", s.serveRepair(s.adoptTier, "", "acceptLoss"))
	serve("DELETE", "/v1/tier/slices/{object}", "tier_discard", s.serveRepair(s.discardSlice, "object"))
	serve("PUT", "/v1/backup/adoption", "backup_adopt", s.serveRepair(s.adoptBackup, ""))
	serve("DELETE", "/v1/backup/chains/{chain}", "backup_forget", s.serveRepair(s.forgetChain, "chain", "delete", "withErased"))
	serve("GET", "/v1/access/self", "access_self", s.self)
	serve("GET", "/v1/access/rules", "access_rules", s.throttle(access.RequestPercentage, s.rules))
	serve("GET", "/v1/access/explanation", "access_explanation", s.explain)

	hint("PUT", stream, "append with POST and Expected-Version")
	hint("PATCH", stream, "append with POST and Expected-Version")
}

// observe updates the metrics after a request.
func (s *Server) observe(route *httpserver.Route, status int, took time.Duration) {
	if route == nil {
		s.unrouted.Add(1)
		return
	}
	route.Metrics.RecordResponse(status)
	route.Metrics.Latency.Observe(took)
}

// noRoute is the response to a request whose path or method is not served.
func noRoute(r *httpserver.Request, allowed []string, hint string) *problem {
	if len(allowed) == 0 {
		if hint == "" {
			hint = "the routes are listed in /openapi.yaml"
			if !strings.HasPrefix(r.Path(), "/v1/") {
				hint += "; a proxy that serves them below a path must name that path in the header " + httpserver.PrefixHeader
			}
		}
		return newProblem(fasthttp.StatusNotFound, "no-route", "no such route", "%s", hint)
	}
	methods := strings.Join(allowed, ", ")
	if hint == "" {
		hint = "allowed here: " + methods
	}
	r.HTTP.Response.Header.Set("Allow", methods)
	return newProblem(fasthttp.StatusMethodNotAllowed, "method-not-allowed", "method not allowed", "%s", hint)
}

// reject is the response to a request that could not be read or comes from another site, and to a
// connection above a limit.
func (s *Server) reject(status int, reason error) *problem {
	switch status {
	case fasthttp.StatusRequestHeaderFieldsTooLarge:
		return newProblem(status, "head-too-large", "request headers too large", "limit %d bytes", maxHeaderBytes)
	case fasthttp.StatusForbidden:
		return newProblem(status, "foreign-site", "the request comes from another site", "%v", reason)
	case fasthttp.StatusRequestEntityTooLarge:
		return s.bodyTooLarge()
	case fasthttp.StatusRequestTimeout:
		return newProblem(status, "request-timeout", "the request did not arrive in time", "limit %s", s.config.ReadTimeout)
	case fasthttp.StatusServiceUnavailable, fasthttp.StatusTooManyRequests:
		p := outOfMemory("%v", reason)
		p.Status = status
		return p
	}
	return badRequest("%v", reason)
}
