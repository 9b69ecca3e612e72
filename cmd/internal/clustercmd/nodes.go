package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

const (
	nodesPath = "/v1/cluster/nodes"
	// nodesPollInterval is how often the progress of a change is read.
	nodesPollInterval = 200 * time.Millisecond
)

// clusterMembers is the response of nodesPath.
type clusterMembers struct {
	Shards int             `json:"shards"`
	Nodes  []clusterMember `json:"nodes"`
}

type clusterMember struct {
	Node  int32  `json:"node"`
	Role  string `json:"role,omitempty"`
	Votes int    `json:"votes"`
	Leads int    `json:"leads"`
}

// find returns a node, whose role is "removed" if it is not listed.
func (m *clusterMembers) find(node int32) clusterMember {
	if i := slices.IndexFunc(m.Nodes, func(n clusterMember) bool { return n.Node == node }); i >= 0 {
		return m.Nodes[i]
	}
	return clusterMember{Node: node, Role: "removed"}
}

// describe returns a node's role with its progress.
func (m *clusterMembers) describe(node int32) string {
	switch n := m.find(node); {
	case n.Role == "joining" || n.Role == "leaving":
		return fmt.Sprintf("%s (votes in %d of %d shards)", n.Role, n.Votes, m.Shards)
	case n.Role == "draining" && n.Leads > 0:
		return fmt.Sprintf("draining (leads %d of %d shards)", n.Leads, m.Shards)
	case n.Role == "draining":
		return "drained"
	default:
		return n.Role
	}
}

// A nodeChange is a command that changes a node, and waits until the cluster has carried that out.
type nodeChange struct {
	*cli.Globals
	method, suffix string
	isDone         func(clusterMember) bool
	outcome        func(m *clusterMembers, node int32) string
	timeout        time.Duration
}

func newClusterRemove(g *cli.Globals) *cobra.Command {
	c := &nodeChange{
		Globals: g, method: http.MethodDelete, isDone: func(n clusterMember) bool { return n.Role == "removed" },
		outcome: func(m *clusterMembers, node int32) string {
			text := fmt.Sprintf("Node %d is removed, and exits by itself if it runs.\n"+
				"Unless a take-over has left writes on it that this cluster lacks, delete its data.", node)
			switch len(m.Nodes) {
			case 1:
				text += "\nThe last node has the only copy of the data."
			case 2:
				text += "\nTwo nodes remain, so the cluster stops while either is down."
			}
			return text
		},
	}
	return c.command(&cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node for good, whether it runs or not",
		Long: `Remove a node for good. A node that runs hands over its shards and then exits.
Its number is never used again. The cluster refuses if the other nodes would have
no majority, or would be fewer than a topic's min.insync.replicas.

To replace a node, first let the new one join with 'stela serve --join'. The
command needs Alter on the cluster.`,
		Example: "  stela cluster remove 2 --http a:9644",
	})
}

func newClusterDrain(g *cli.Globals) *cobra.Command {
	c := &nodeChange{
		Globals: g, method: http.MethodPut, suffix: "/drain", isDone: func(n clusterMember) bool { return n.Role == "draining" && n.Leads == 0 },
		outcome: func(m *clusterMembers, node int32) string {
			if len(m.Nodes) == 2 {
				return fmt.Sprintf("Node %d leads nothing, but the cluster stops while either of its two nodes is down.", node)
			}
			return fmt.Sprintf("Node %d leads nothing. Stop it once 'stela cluster health' succeeds, and run\n'stela cluster resume %[1]d' after the maintenance.", node)
		},
	}
	return c.command(&cobra.Command{
		Use:   "drain NODE",
		Short: "Move a node's shards to the others, before maintenance",
		Long: `Make a node hand over the leadership of its shards, so that clients move to the
other nodes. It keeps its data and its vote, and stays drained across restarts
until 'stela cluster resume'. The command needs Alter on the cluster.`,
		Example: "  stela cluster drain 2",
	})
}

func newClusterResume(g *cli.Globals) *cobra.Command {
	c := &nodeChange{
		Globals: g, method: http.MethodDelete, suffix: "/drain", isDone: func(n clusterMember) bool { return n.Role != "draining" },
		outcome: func(_ *clusterMembers, node int32) string {
			return fmt.Sprintf("Node %d may lead again, and gets shards when another node is busy.", node)
		},
	}
	return c.command(&cobra.Command{Use: "resume NODE", Short: "Let a drained node lead shards again", Example: "  stela cluster resume 2"})
}

func (c *nodeChange) command(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		node, err := strconv.ParseInt(args[0], 10, 32)
		if err != nil {
			return command.Usagef("%q is not the number of a node; 'stela cluster status' lists them", args[0])
		}
		if c.timeout < 0 {
			return command.Usagef("--timeout is negative; give 0 in order not to wait")
		}
		return c.run(cmd.Context(), int32(node))
	}
	cmd.Flags().DurationVar(&c.timeout, "timeout", 5*time.Minute, "how long to wait for the cluster, which carries on afterwards; 0 does not wait")
	return cmd
}

func (c *nodeChange) run(ctx context.Context, node int32) error {
	api, err := c.NodeAPI()
	if err != nil {
		return err
	}
	defer api.Close()
	asked, err := api.AddOtherNodes(ctx, node)
	if err == nil {
		err = api.Call(ctx, c.method, fmt.Sprint(nodesPath, "/", node, c.suffix), nil)
	}
	switch {
	case cli.HTTPStatus(err) == http.StatusServiceUnavailable:
		return command.WithHint(errors.New("the cluster has no leader at the moment"), "try again; if most nodes are down, start them or see 'stela recover --help'")
	case err != nil:
		return err
	case c.timeout == 0:
		return c.report(clusterMember{Node: node}, "The cluster has accepted the change; watch it with 'stela cluster status'.")
	}
	var members clusterMembers
	for began, printed := time.Now(), time.Now(); ; {
		members = clusterMembers{}
		err := api.Call(ctx, http.MethodGet, nodesPath, &members)
		if err == nil && c.isDone(members.find(node)) {
			break
		}
		if asked == node && c.suffix == "" && errors.Is(err, syscall.ECONNREFUSED) { // No other node can be reached from here.
			return c.report(clusterMember{Node: node, Role: "leaving"},
				fmt.Sprintf("Node %d has accepted its removal and has exited. Before you delete its data, check\n'stela cluster status' on another node.", node))
		}
		if err == nil {
			err = fmt.Errorf("node %d is %s", node, members.describe(node))
		}
		if time.Since(began) > c.timeout {
			return command.WithHint(errors.New(err.Error()), "the cluster carries on; watch it with 'stela cluster status'")
		}
		if time.Since(printed) >= cli.ProgressAfter {
			fmt.Fprintln(c.Err, command.OneLine(err.Error()))
			printed = time.Now()
		}
		select {
		case <-time.After(nodesPollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return c.report(members.find(node), c.outcome(&members, node))
}

func (c *nodeChange) report(node clusterMember, text string) error {
	return command.PrintOne(c.Out, c.Output, node, func() error {
		_, err := fmt.Fprintln(c.Out, text)
		return err
	})
}
