package httpapi

import (
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/membership"
	"github.com/stela-db/stela/server/internal/security/access"
)

// addRoutes adds all routes, each with its name in the metrics and its permission. A handler checks the
// permissions that depend on the query or the body, which the comments name.
func (s *Server) addRoutes() {
	serve := func(method, path, name string, needed permission, handler httpserver.Handler) {
		handler = s.forThisCluster(s.guard(needed, s.withHistory(afterBody(handler))))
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
	serve("GET", "/health/live", "live", everybody, s.live)
	serve("GET", "/health/ready", "ready", everybody, s.ready) // Its reasons need Describe on the cluster.
	serve("GET", "/metrics", "metrics", onCluster(access.Describe), s.metrics)
	serve("GET", "/openapi.yaml", "openapi", anyUser, s.openapi)
	serve("GET", "/v1/access", "access", anyUser, s.access)
	serve("GET", "/v1/cluster", "cluster", onCluster(access.Describe), s.cluster)
	serve("GET", "/v1/topics", "topics", anyUser, s.topics)
	serve("POST", stream, "stream_append", onTopic(access.Write), s.throttle(access.ProducerByteRate, s.append))
	serve("GET", stream, "stream_read", onTopic(access.Read), s.throttle(access.ConsumerByteRate, s.read))
	serve("GET", "/v1/topics/{topic+}/streams", "stream_list", onTopic(access.Read), s.throttle(access.ConsumerByteRate, s.listStreams))
	serve("GET", "/v1/topics/{topic+}/events", "topic_read", onTopic(access.Read), s.throttle(access.ConsumerByteRate, s.readTopic))
	serve("POST", "/v1/topics/{topic+}/append", "topic_append", onTopic(access.Write), s.throttle(access.ProducerByteRate, s.appendAtomic))
	serve("DELETE", stream, "stream_truncate", onTopic(access.Delete), s.throttle(access.ProducerByteRate, s.truncateStream))
	serve("GET", stream+"/erasure", "stream_erasure", onTopic(access.Describe), s.throttle(access.ConsumerByteRate, s.erasureStatus))
	serve("GET", topic+"/erasures", "topic_erasures", onTopic(access.Describe), s.throttle(access.RequestPercentage, s.topicErasures)) // and Describe on the cluster, for deleted ones
	serve("GET", topic+"/replay", "stream_replay", onTopic(access.Read), s.throttle(access.ConsumerByteRate, s.replayStreams))
	serve("GET", topic+"/records", "records_read", onTopic(access.Read), s.throttle(access.ConsumerByteRate, s.readRecords))
	serve("POST", topic+"/records", "records_write", onTopic(access.Write), s.throttle(access.ProducerByteRate, s.writeRecords))
	serve("DELETE", topic+"/records/{partition}/{offset}", "record_erase", onTopic(access.Delete), s.throttle(access.ProducerByteRate, s.eraseRecord))
	serve("GET", topic+"/records/{partition}/{offset}/erasure", "record_erasure", onTopic(access.Describe), s.throttle(access.ConsumerByteRate, s.recordErasure))
	serve("GET", "/v1/story", "story", permission{readsTopics: true}, s.throttle(access.ConsumerByteRate, s.story))

	serve("POST", topic+"/queues/{group}/receive", "queue_receive", queueWorker, s.throttle(access.ConsumerByteRate, s.receive))
	serve("POST", topic+"/queues/{group}/acknowledge", "queue_acknowledge", queueWorker, s.throttle(access.RequestPercentage, s.acknowledge))
	serve("GET", topic+"/queues/{group}/messages", "queue_messages", queueWorker, s.throttle(access.ConsumerByteRate, s.listMessages))
	serve("DELETE", topic+"/queues/{group}/messages/{partition}/{offset}", "queue_cancel", queueWorker, s.throttle(access.RequestPercentage, s.cancelMessage))
	serve("GET", "/v1/queues", "queues", anyUser, s.throttle(access.RequestPercentage, s.queues))
	serve("GET", queue, "queue_describe", onGroup(access.Describe), s.throttle(access.RequestPercentage, s.describeQueue))
	serve("PUT", queue, "queue_declare", onGroup(access.Read), s.throttle(access.RequestPercentage, s.declareQueue)) // and Read on the topics; AlterConfigs for configs
	serve("DELETE", queue, "queue_delete", onGroup(access.Delete), s.deleteQueue)
	serve("POST", queue+"/reset", "queue_reset", onGroup(access.Read), s.resetQueue)                                        // and Read on the topic
	serve("POST", queue+"/redrive", "queue_redrive", onGroup(access.Read), s.throttle(access.RequestPercentage, s.redrive)) // and Read on the dead letters, Write on the topics

	serve("POST", "/v1/topics", "topic_create", permission{also: mayCreateSomeTopic}, s.createTopic) // The name is in the body.
	serve("GET", topic, "topic_describe", onTopic(access.Describe), s.throttle(access.RequestPercentage, s.describeTopic))
	serve("GET", topic+"/losses", "topic_losses", onTopic(access.AlterConfigs), s.throttle(access.RequestPercentage, s.previewLosses)) // and Describe
	serve("PATCH", topic, "topic_alter", permission{also: mayAlterTopic}, s.alterTopic)                                                // What it needs depends on the body.
	serve("DELETE", topic, "topic_delete", onTopic(access.Delete), s.deleteTopic)
	serve("GET", "/v1/groups", "groups", anyUser, s.throttle(access.RequestPercentage, s.groups))
	serve("GET", group, "group_describe", onGroup(access.Describe), s.throttle(access.RequestPercentage, s.describeGroup))
	serve("DELETE", group, "group_delete", onGroup(access.Delete), s.deleteGroup)
	serve("GET", group+"/reset", "group_reset_preview", onGroup(access.Describe), s.throttle(access.RequestPercentage, s.previewReset)) // and Describe on the topic
	serve("PUT", group+"/offsets", "group_offsets", onGroup(access.Read), s.setOffsets)                                                 // and Read on the topic
	serve("GET", "/v1/transactions", "transactions", anyUser, s.throttle(access.RequestPercentage, s.transactions))
	serve("GET", "/v1/cluster/health", "cluster_health", onCluster(access.Describe), s.throttle(access.RequestPercentage, s.clusterHealth))
	serve("GET", "/v1/cluster/nodes", "nodes", onCluster(access.Describe), s.nodes)
	serve("DELETE", node, "node_remove", onCluster(access.Alter), s.changeNode((*membership.Service).Remove))
	serve("PUT", node+"/drain", "node_drain", onCluster(access.Alter), s.changeNode((*membership.Service).Drain))
	serve("DELETE", node+"/drain", "node_resume", onCluster(access.Alter), s.changeNode((*membership.Service).Resume))
	serve("PUT", "/v1/cluster/advertised", "advertise", onCluster(access.Alter), s.advertise)
	serve("GET", "/v1/backup", "backup", onCluster(access.Alter), s.backup)
	serve("GET", "/v1/tier/verification", "tier_verify", onCluster(access.Alter), s.verifyTier)
	serve("PUT", "/v1/tier/adoption", "tier_adopt", onCluster(access.Alter), s.serveRepair(s.adoptTier, "", "acceptLoss"))
	serve("DELETE", "/v1/tier/slices/{object}", "tier_discard", onCluster(access.Alter), s.serveRepair(s.discardSlice, "object"))
	serve("PUT", "/v1/backup/adoption", "backup_adopt", onCluster(access.Alter), s.serveRepair(s.adoptBackup, ""))
	serve("DELETE", "/v1/backup/chains/{chain}", "backup_forget", onCluster(access.Alter), s.serveRepair(s.forgetChain, "chain", "delete", "withErased"))
	serve("GET", "/v1/access/self", "access_self", anyUser, s.self)
	serve("GET", "/v1/access/rules", "access_rules", onCluster(access.Describe), s.throttle(access.RequestPercentage, s.rules))
	serve("GET", "/v1/access/explanation", "access_explanation", onCluster(access.Describe), s.explain)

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
