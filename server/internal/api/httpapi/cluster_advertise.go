package httpapi

import (
	"net"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// advertisedName matches the host names that a node may advertise. Those of containers may have underscores.
var advertisedName = regexp.MustCompile(`^[\w.-]{1,253}$`)

// A kafkaAddress is the address to which a development node has changed its first Kafka listener.
type kafkaAddress struct {
	changed atomic.Pointer[meta.Listener] // nil until then
}

// advertise changes a development node's Kafka address, because a container's mapped port is known only
// after its start.
func (h *clusterHandler) advertise(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "kafka")
	if err != nil {
		return badRequest("%v", err)
	}
	host, port, ok := parseAdvertised(query["kafka"])
	if !ok {
		return badRequest("kafka is %q; give a host and a port that clients can reach, as in ?kafka=localhost:32768", truncate(query["kafka"]))
	}
	if h.tellKafka == nil {
		return newProblem(fasthttp.StatusConflict, "change-refused", "the address cannot be changed",
			"only a node with --dev can change it; restart this one with --kafka LISTEN-ADDRESS,ADVERTISED-ADDRESS")
	}
	h.tellKafka(host, port)
	h.address.changed.Store(&meta.Listener{Host: host, Port: port})
	h.audit.recordChange(r, access.Alter, access.TheCluster, map[string]any{"kafka": query["kafka"]}, nil)
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}

// advertised returns the registered listeners of a node as Kafka clients are told them. Only a single node can have
// changed its address, so the change needs no node number.
func (a *kafkaAddress) advertised(registered []meta.Listener) []meta.Listener {
	changed := a.changed.Load()
	if changed == nil || len(registered) == 0 {
		return registered
	}
	listeners := slices.Clone(registered)
	listeners[0].Host, listeners[0].Port = changed.Host, changed.Port
	return listeners
}

// parseAdvertised splits an address, and reports whether a client could connect to it.
func parseAdvertised(address string) (host string, port int32, ok bool) {
	host, digits, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 16)
	ip := net.ParseIP(host)
	isHost := !ip.IsUnspecified() && (ip != nil || advertisedName.MatchString(host))
	return host, int32(number), err == nil && number > 0 && isHost
}
