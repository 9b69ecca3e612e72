package httpapi

import (
	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
)

// clusterHeader names the cluster that a request is for. A client that knows its cluster from the
// Kafka API sends it, since its HTTP address may be a default that belongs to another cluster.
const clusterHeader = "Stela-Cluster"

// forThisCluster rejects requests for another cluster before the handler sees them.
func (s *Server) forThisCluster(handler httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		wanted := r.HTTP.Request.Header.Peek(clusterHeader)
		if len(wanted) == 0 {
			return handler(r)
		}
		switch s.config.Broker.ClusterID() {
		case string(wanted):
			return handler(r)
		case "":
			return newProblem(fasthttp.StatusServiceUnavailable, "not-ready", "the node is not ready", "the node has not joined a cluster yet")
		}
		return newProblem(fasthttp.StatusMisdirectedRequest, "other-cluster", "the node belongs to another cluster",
			"this node is not in cluster %q", truncate(string(wanted)))
	}
}
