package servecmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/securitycmd"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/server"
)

// applySecure sets the flags that --secure stands for.
func (c *serve) applySecure(cmd *cobra.Command) error {
	if !c.secure {
		return nil
	}
	if c.insecure {
		return command.Usagef("--secure and --insecure cannot be used together; give one")
	}
	for flag, value := range map[string]*string{"tls": &c.tls, "auth": &c.auth} {
		const required = "required"
		if cmd.Flag(flag).Changed && *value != required {
			return command.Usagef("--secure is not possible with --%s %s; leave one out", flag, *value)
		}
		*value = required
	}
	if c.Certs == "" {
		c.Certs = certsBelow(c.data)
	}
	return nil
}

// checkTokenScope refuses to start a node that accepts tokens of any issuer or audience.
func checkTokenScope(config server.Config) error {
	if err := config.CheckTokenScope(); err != nil {
		return command.WithHint(err, "use -c NAME=VALUE with the values of the claims iss and aud in your provider's tokens")
	}
	return nil
}

func certsBelow(data string) string { return filepath.Join(data, securitycmd.DefaultCerts) }

// createCertificates creates what a node with --secure lacks. The nodes of a cluster need certificates of one CA, which none of
// them can create alone.
func createCertificates(config server.Config) error {
	if len(config.Peers) == 0 && len(config.Join) == 0 {
		private.AdoptEmpty(config.Data) // With the certificates, it is no longer empty.
		return ensureCertificates(config.Certs, map[int32][]string{config.Node: hostsOf(config)})
	}
	_, err := certs.NodeCertificate(config.Certs, config.Node)
	if errors.Is(err, fs.ErrNotExist) {
		return command.WithHint(fmt.Errorf("%s has no certificate of node %d", config.Certs, config.Node),
			"%s, copy the files as it says, and name their folder with --certs", certAdvice(config, " on one machine"))
	}
	return err
}

// ensureCertificates creates the certificates of nodes and of the administrator that a folder lacks. If they were made there, it renews
// all when a node's expires soon, and those that are not valid for all hosts.
func ensureCertificates(folder string, nodes map[int32][]string) error {
	set := certs.Set{Nodes: map[int32][]string{}}
	issues, expires := certs.CanIssue(folder), false
	for node, hosts := range nodes {
		there, err := certs.NodeCertificate(folder, node)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			set.Nodes[node] = hosts
		case err != nil:
			return err
		case issues:
			expires = expires || time.Until(there.NotAfter) < securitycmd.RenewBefore
			if all := union(certs.Hosts(there), hosts); len(all) > len(certs.Hosts(there)) {
				set.Nodes[node] = all
			}
		}
	}
	if expires {
		if _, err := certs.Renew(folder, 0); err != nil {
			return err
		}
	}
	if issues && !certs.HasClient(folder) {
		set.Clients = []string{securitycmd.Administrator}
	}
	if len(set.Nodes)+len(set.Clients) == 0 {
		return nil
	}
	_, err := certs.Create(folder, set)
	return err
}

// union returns all hosts of both lists once.
func union(a, b []string) []string {
	all := slices.Clone(a)
	for _, host := range b {
		if !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	return all
}

// hostsOf returns how programs reach a node: the hosts of its listeners, and for those on all addresses the machine's.
func hostsOf(config server.Config) []string {
	hosts := securitycmd.LocalNames()
	addresses := []string{config.HTTP}
	for _, listener := range config.Kafka {
		addresses = append(addresses, listener.Bind)
		if listener.Advertised != "" {
			addresses = append(addresses, listener.Advertised)
		}
	}
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address)
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
			hosts = union(hosts, machineAddresses())
		} else {
			hosts = union(hosts, []string{host})
		}
	}
	return hosts
}

// machineAddresses returns the IP addresses of this machine that others may know.
func machineAddresses() []string {
	found, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	var all []string
	for _, address := range found {
		if network, ok := address.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			all = append(all, network.IP.String())
		}
	}
	return all
}

// printFirstCommands says how to connect to a cluster that requires TLS and a login, and how to add a user.
func printFirstCommands(w io.Writer, folder, broker string) {
	stela := "  stela --certs " + folder
	if broker != cli.DefaultBroker {
		stela += " -b " + broker
	}
	fmt.Fprintf(w, `TLS and a login are required. The administrator's certificate is in %s:
%s topic create orders
%s user set alice
%s acl allow alice read write --topic orders
`, folder, stela, stela, stela)
}

// firstAddress returns how this machine reaches one of a node's listeners.
func firstAddress(listeners map[string]string) string {
	return localAddress(listeners[slices.Min(slices.Collect(maps.Keys(listeners)))])
}

// localAddress replaces a host that means all addresses with the loopback address.
func localAddress(address string) string {
	host, port, _ := net.SplitHostPort(address)
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}

// protect prepares certificates for the nodes and for asking them, with --secure. Without it, it refuses to open the cluster to
// other machines.
func (l *localCluster) protect(g *cli.Globals) (err error) {
	if l.secure && l.insecure {
		return command.Usagef("--secure and --insecure cannot be used together; give one")
	}
	private.AdoptEmpty(l.Data)
	login := g.Login
	if l.secure {
		if login.Certs == "" {
			login.Certs = certsBelow(l.Data)
		}
		nodes := map[int32][]string{}
		for node := 1; node <= l.Nodes; node++ {
			nodes[int32(node)] = union(securitycmd.LocalNames(), []string{l.Host})
		}
		if err := ensureCertificates(login.Certs, nodes); err != nil {
			return err
		}
		l.certs = login.Certs
		l.Extra = append([]string{"--certs", l.certs, "--auth", "required"}, l.Extra...)
	} else if l.insecure {
		l.Extra = append([]string{"--insecure"}, l.Extra...)
	} else if len(l.Extra) == 0 && !network.IsLoopback(l.Kafka(1)) {
		return command.WithHint(fmt.Errorf("other machines can reach %s, and TLS and a login are not required", l.Host),
			"add --secure, which sets up both, or --insecure to let everybody do everything")
	}
	l.Security, err = login.Security(cli.Environment, g.Getenv)
	return err
}
