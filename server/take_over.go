package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

// formerNodeTimeout is how long a take-over waits for the nodes of a region that has gone silent. It begins once
// their names have been looked up.
const formerNodeTimeout = 2 * time.Second

// errUnresolved is wrapped by the error for a former node whose name cannot be looked up.
var errUnresolved = errors.New("cannot be asked whether its cluster still works")

// TakeOver makes the result of Recover or Restore replace its former cluster. The nodes of that cluster stop
// with a *FencedError when they find a node of the new one at a peer's address, and keep their data.
// Nothing is changed if one of them responds and has a leader. The node's first start fails in that case too, and so
// do later ones until the operator decides.
type TakeOver struct {
	// Certs is the node's directory of certificates. It is needed only if a former node responds with TLS.
	Certs   string
	Network network.Network // default: TCP
	// SkipUnresolved takes a former node for gone if its name cannot be looked up, also at the first start.
	// Otherwise that fails the take-over, because the node may be working.
	SkipUnresolved bool
}

// A takeOverCheck keeps a take-over from replacing a cluster that works.
type takeOverCheck struct {
	*TakeOver
	node     int32    // that takes over
	clusters []string // that it supersedes
	logger   *slog.Logger
}

// confirmTakeOver repeats the check of a take-over before the node can fence another. A link often returns while
// the operator is still deciding, and the former cluster then has the only copy of its newer writes.
func (s *Server) confirmTakeOver(superseded []string) error {
	c := &s.config
	return replication.ConfirmTakeOver(c.Storage, c.Data, func(former map[int32]string, skipUnresolved bool) error {
		if len(c.Peers) > 1 {
			s.logger.Warn("this node has taken over with --peers, so the cluster is reported as degraded and erasures stay pending until the other nodes in --peers have joined; " +
				"if they stay away, run 'stela cluster remove' for each, and give the machines new numbers when they return; " +
				"before you reuse a machine, export the writes that this cluster lacks with 'stela salvage'")
		}
		check := takeOverCheck{&TakeOver{Certs: c.Certs, Network: c.Network, SkipUnresolved: skipUnresolved}, c.Node, superseded, s.logger}
		err := check.run(context.Background(), former)
		if errors.Is(err, errUnresolved) {
			return fmt.Errorf("%w; repair the name service, or create the file %s if you know that the node is down", err, c.Storage.PathJoin(c.Data, replication.SkipUnresolvedName))
		}
		return err
	})
}

// checkCopied keeps a node that was still copying the data from fencing those that have it.
func checkCopied(node int32, uncopied []record.Shard) error {
	if len(uncopied) == 0 {
		return nil
	}
	return fmt.Errorf("node %d had not finished copying the shards %v, so it may lack records of any age; restore a backup with --take-over instead, "+
		"or accept that loss by running this command first without --take-over and then with it", node, uncopied)
}

// runForCommand is run with the advice for a recovery or a restore.
func (c takeOverCheck) runForCommand(ctx context.Context, addresses map[int32]string) error {
	err := c.run(ctx, addresses)
	if errors.Is(err, replication.ErrFormerClusterWorks) {
		return fmt.Errorf("%w; stop its nodes to replace it, or leave out --take-over for a drill%s", err, unchanged)
	}
	if errors.Is(err, errUnresolved) {
		return fmt.Errorf("%w; repair the name service, or add --skip-unresolved if you know that the node is down%s", err, unchanged)
	}
	return err
}

// run asks the nodes at some cluster addresses.
func (c takeOverCheck) run(ctx context.Context, addresses map[int32]string) error {
	if len(addresses) == 0 {
		c.logger.Warn("the addresses of the former nodes are unknown, so they were not asked whether their cluster still works")
	}
	errs := make([]error, len(addresses))
	var all sync.WaitGroup
	for i, node := range slices.Sorted(maps.Keys(addresses)) {
		all.Go(func() { errs[i] = c.ask(ctx, node, addresses[node]) })
	}
	all.Wait()
	// A working cluster comes first, so that the operator is not advised to skip another of its nodes.
	if i := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, replication.ErrFormerClusterWorks) }); i >= 0 {
		return errs[i]
	}
	return cmp.Or(errs...)
}

func (c takeOverCheck) ask(ctx context.Context, node int32, address string) error {
	plain := c.Network
	if plain.Dial == nil {
		plain = network.TCP()
	}
	if err := c.resolve(ctx, plain, node, address); err != nil {
		if c.SkipUnresolved || node == c.node { // This node takes the place of the one with its number.
			return nil
		}
		return fmt.Errorf("node %d at %s %w (%s)", node, address, errUnresolved, err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, formerNodeTimeout)
	defer cancel()
	cluster, hasLeader, err := replication.AskForLeader(ctx, plain, c.node, address)
	if err != nil && requiresTLS(ctx, plain, address) {
		var secured network.Network
		if secured, err = c.secure(plain); err == nil {
			cluster, hasLeader, err = replication.AskForLeader(ctx, secured, c.node, address)
		}
		if err != nil {
			return fmt.Errorf("node %d runs at %s, and cannot be asked whether its cluster still works (%s); stop it, or pass --certs with the certificates of node %d%s",
				node, address, err.Error(), c.node, unchanged)
		}
	}
	if err == nil && hasLeader && slices.Contains(c.clusters, cluster) {
		return fmt.Errorf("%w, since node %d at %s has a leader", replication.ErrFormerClusterWorks, node, address)
	}
	return nil
}

// resolve waits for the lookup of an address, however long the name servers take.
func (c takeOverCheck) resolve(ctx context.Context, over network.Network, node int32, address string) error {
	if over.Resolve == nil {
		return nil
	}
	defer time.AfterFunc(formerNodeTimeout, func() { c.logger.Warn("waiting for the name servers", "node", node, "address", address) }).Stop()
	return over.Resolve(ctx, address)
}

func (c takeOverCheck) secure(plain network.Network) (network.Network, error) {
	if c.Certs == "" {
		return plain, errors.New("it requires TLS")
	}
	own, err := certs.OpenNode(c.Certs, c.node, slog.New(slog.DiscardHandler))
	if err != nil {
		return plain, err
	}
	return own.Between(plain, c.node, false, c.logger), nil
}

// requiresTLS reports whether a server shows a certificate at an address. A proxy in front of a dead node
// accepts connections too, but shows none.
func requiresTLS(ctx context.Context, over network.Network, address string) bool {
	conn, err := network.DialTLS(ctx, address, over.Dial, &tls.Config{})
	if err == nil {
		_ = conn.Close()
	}
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return err == nil || isUntrusted
}
