package httpapi

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/server/internal/cluster/membership"
	"github.com/stela-db/stela/server/internal/security/access"
)

type (
	nodeRolesBody struct {
		Shards int            `json:"shards"` // including the metadata
		Nodes  []nodeRoleBody `json:"nodes"`
	}
	nodeRoleBody struct {
		Node    int32  `json:"node"`
		Address string `json:"address,omitempty"`
		Role    string `json:"role"`
		Votes   int    `json:"votes"`
		Leads   int    `json:"leads"`
	}
)

// nodes lists the nodes with their progress in joining, draining or leaving.
func (h *clusterHandler) nodes(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	body := nodeRolesBody{Shards: len(h.broker.Status().Shards)}
	for _, n := range h.membership.Status() {
		body.Nodes = append(body.Nodes, nodeRoleBody{n.Node.Node, n.Address, string(n.State), n.Votes, n.Leads})
	}
	return respondValue(r, body)
}

// changeNode returns the handler of a change, which the cluster carries out after the response.
func (h *clusterHandler) changeNode(change func(*membership.Service, context.Context, int32) error) httpserver.Handler {
	return func(r *httpserver.Request) error {
		node, err := strconv.ParseInt(r.Variable("node"), 10, 32)
		if err != nil {
			return badRequest("%q is not the number of a node", truncate(r.Variable("node")))
		}
		if err := cmp.Or[error](noQuery(r), h.broker.CheckQuorum()); err != nil {
			return err
		}
		err = change(h.membership, r.Context, int32(node))
		h.audit.recordChange(r, access.Alter, access.TheCluster, map[string]any{"node": node}, err)
		switch {
		case errors.Is(err, members.ErrRefused):
			return newProblem(fasthttp.StatusConflict, "change-refused", "the nodes cannot be changed that way", "%v", err)
		case errors.Is(err, membership.ErrUnknownNode):
			return newProblem(fasthttp.StatusNotFound, "unknown-node", "no such node", "%v", err)
		case err != nil:
			return changeProblem(err)
		}
		r.HTTP.SetStatusCode(fasthttp.StatusAccepted)
		return nil
	}
}
