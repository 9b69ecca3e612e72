package httpapi

import (
	"net"
	"strconv"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/cluster/membership"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A clusterHandler reports on the cluster, and changes its nodes.
type clusterHandler struct {
	broker     *broker.Broker
	admin      *admin.Admin
	membership *membership.Service
	audit      *auditor
	version    string
	address    *kafkaAddress
	tellKafka  func(host string, port int32) // see Config.Advertise
}

func (h *clusterHandler) addRoutes(routes *router) {
	const node = "/v1/cluster/nodes/{node}"
	routes.add("GET", "/v1/cluster", "cluster", onCluster(access.Describe), h.describe)
	routes.addThrottled("GET", "/v1/cluster/health", "cluster_health", onCluster(access.Describe), access.RequestPercentage, h.health)
	routes.add("GET", "/v1/cluster/nodes", "nodes", onCluster(access.Describe), h.nodes)
	routes.add("DELETE", node, "node_remove", onCluster(access.Alter), h.changeNode((*membership.Service).Remove))
	routes.add("PUT", node+"/drain", "node_drain", onCluster(access.Alter), h.changeNode((*membership.Service).Drain))
	routes.add("DELETE", node+"/drain", "node_resume", onCluster(access.Alter), h.changeNode((*membership.Service).Resume))
	routes.add("PUT", "/v1/cluster/advertised", "advertise", onCluster(access.Alter), h.advertise)
}

// The response bodies, as in openapi.yaml.
type (
	clusterBody struct {
		Cluster    string        `json:"cluster"`
		Node       int32         `json:"node"`
		Version    string        `json:"version"`
		Controller int32         `json:"controller"`
		Level      uint32        `json:"featureLevel"`
		Nodes      []nodeBody    `json:"nodes"`
		Shards     []shardBody   `json:"shards"`
		Restores   []restoreBody `json:"restores,omitempty"`
	}
	restoreBody struct {
		Point time.Time `json:"point"`
		At    time.Time `json:"at"`
	}
	nodeBody struct {
		Node      int32          `json:"node"`
		HTTP      string         `json:"http"`
		Connected bool           `json:"connected"`
		Problem   string         `json:"problem,omitempty"`
		Listeners []listenerBody `json:"listeners"`
	}
	listenerBody struct {
		Name    string `json:"name"`
		Address string `json:"address"`
	}
	shardBody struct {
		Shard     int            `json:"shard"`
		Leader    int32          `json:"leader"`
		Term      uint64         `json:"term"`
		Role      string         `json:"role"`
		Commit    uint64         `json:"commit"`
		Applied   uint64         `json:"applied"`
		Last      uint64         `json:"last"`
		Followers []followerBody `json:"followers"`
	}
	followerBody struct {
		Node  int32  `json:"node"`
		Voter bool   `json:"voter"`
		Match uint64 `json:"match"`
		Lag   uint64 `json:"lag"`
	}
)

// describe returns nodes, shards, leaders and lag as this node knows them.
func (h *clusterHandler) describe(r *httpserver.Request) error {
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return badRequest("%v", err)
	}
	b := h.broker
	status := b.Status()
	body := clusterBody{
		Cluster: b.ClusterID(), Node: b.Node(), Version: h.version, Controller: b.Controller(), Level: b.View().Level(),
		Nodes: []nodeBody{}, Shards: make([]shardBody, 0, len(status.Shards)),
	}
	for _, restore := range b.View().Restores() {
		body.Restores = append(body.Restores, restoreBody(restore))
	}
	for _, node := range b.View().Brokers() {
		one := nodeBody{Node: node.Node, HTTP: node.HTTPAddress, Connected: node.Node == b.Node(), Listeners: []listenerBody{}}
		for _, peer := range status.Peers {
			if peer.Node == node.Node {
				one.Connected, one.Problem = peer.Connected, peer.Problem
			}
		}
		for _, listener := range h.address.advertised(node.Listeners) {
			address := net.JoinHostPort(listener.Host, strconv.Itoa(int(listener.Port)))
			one.Listeners = append(one.Listeners, listenerBody{Name: listener.Name, Address: address})
		}
		body.Nodes = append(body.Nodes, one)
	}
	for _, shard := range status.Shards {
		one := shardBody{
			Shard: int(shard.Shard), Leader: shard.Leader, Term: uint64(shard.Term), Role: shard.Role,
			Commit: uint64(shard.Commit), Applied: uint64(shard.Applied), Last: uint64(shard.Last), Followers: []followerBody{},
		}
		for _, follower := range shard.Followers {
			one.Followers = append(one.Followers, followerBody{
				Node: follower.Node, Voter: follower.Voter, Match: uint64(follower.Match), Lag: follower.Lag,
			})
		}
		body.Shards = append(body.Shards, one)
	}
	return respondValue(r, body)
}
