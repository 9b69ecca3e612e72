package securitycmd

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
)

const (
	// Administrator is the user that may do everything by default.
	Administrator = server.Administrator
	// RenewBefore is how long before its end a certificate is renewed at a start.
	RenewBefore = 30 * 24 * time.Hour
)

// DefaultCerts is where certificates are made unless --certs says otherwise.
const DefaultCerts = "certs"

type certCreate struct {
	*cli.Globals
	cluster string
	nodes   []string
	clients []string
	service []string
	days    int
}

// NewCert returns the command 'stela cert'.
func NewCert(g *cli.Globals) *cobra.Command {
	c := &certCreate{Globals: g}
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Create certificates for nodes, clients and the order services",
		Long: `Create certificates for nodes, clients and the order services in the --certs
directory, along with a CA if there is none. Without flags, the command creates
certificates for the administrator and for up to three nodes on this machine. If
the directory already has certificates, it renews them all, and running nodes
pick up the new files. Keep ca.key off nodes and clients: anyone who has it can
impersonate them.`,
		Example: `  stela cert                              for nodes on this machine, or to renew
  stela cert --node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3,broker3.example.com
  stela cert --client alice
  stela cert --service shop.example.com    for the order services (shop up)`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run() },
	}
	flags := cmd.Flags()
	flags.StringVar(&c.cluster, "cluster", "", "the cluster's `name` in the nodes' certificates (default the name in the existing certificates, or stela)")
	flags.StringArrayVar(&c.nodes, "node", nil, "a node's number and its host names or addresses, as `1=host,address`; may be repeated")
	flags.StringArrayVar(&c.clients, "client", nil, "a client's user `name`; may be repeated (default admin, if there is none yet)")
	flags.StringSliceVar(&c.service, "service", nil, "the `hosts` (names or addresses) at which clients reach the order services")
	flags.IntVar(&c.days, "days", int(certs.DefaultValidity/(24*time.Hour)), "how many days the certificates are valid")
	return cmd
}

func (c *certCreate) run() error {
	if c.days < 1 {
		return command.Usagef("--days is %d; use 1 or more", c.days)
	}
	validity := time.Duration(c.days) * 24 * time.Hour
	nodes, err := parseCertNodes(c.nodes)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(c.service, func(host string) bool { return !isHost(host) }) {
		return command.Usagef("--service %q: use names or addresses without a port, as in shop.example.com,10.0.0.1", strings.Join(c.service, ","))
	}
	folder := cmp.Or(c.Certs, DefaultCerts)
	var created []certs.Created
	if len(c.nodes) == 0 && len(c.clients) == 0 && len(c.service) == 0 {
		if created, err = certs.Renew(folder, validity); err != nil {
			return err
		}
		for node := range int32(3) {
			nodes[node+1] = LocalNames()
		}
	}
	if len(created) == 0 {
		onlyService := len(c.service) > 0 && len(nodes) == 0 // who asks for that wants no login beside it
		if len(c.clients) == 0 && !onlyService && !certs.HasClient(folder) {
			c.clients = []string{Administrator}
		}
		if created, err = certs.Create(folder, certs.Set{
			Cluster: c.cluster, Nodes: nodes, Clients: c.clients, Service: c.service, Validity: validity,
		}); err != nil {
			return err
		}
	}
	table := &command.Table{Header: []string{"FILE", "FOR", "HOSTS", "EXPIRES"}}
	for _, made := range created {
		table.Add(made.File, made.For, strings.Join(made.Hosts, " "), made.Expires.Format(time.DateOnly))
	}
	next := whereTo(folder, created)
	if expiresEarly(created, validity, time.Now()) {
		next.Add("the CA expires, too", "make another one with --certs in an empty directory; docs/security.md says how to change over")
	}
	return c.Print(created, table, next)
}

// expiresEarly reports whether certificates are due for renewal soon, though they were to be valid for longer: no longer than the CA.
func expiresEarly(created []certs.Created, validity time.Duration, now time.Time) bool {
	soon := now.Add(RenewBefore)
	return now.Add(validity).After(soon) && slices.ContainsFunc(created, func(made certs.Created) bool { return made.Expires.Before(soon) })
}

// isHost reports whether a text is a name or an IP address.
func isHost(text string) bool {
	return net.ParseIP(text) != nil || text != "" && !strings.ContainsAny(text, ":/= ")
}

// parseCertNodes parses texts like "1=host,address".
func parseCertNodes(texts []string) (map[int32][]string, error) {
	nodes := map[int32][]string{}
	for _, text := range texts {
		number, hosts, ok := strings.Cut(text, "=")
		node, err := strconv.ParseInt(number, 10, 32)
		if !ok || err != nil || node < 1 || hosts == "" {
			return nil, command.Usagef("--node %q: use NODE=HOST, as in 1=10.0.0.1", text)
		}
		for host := range strings.SplitSeq(hosts, ",") {
			if bare, _, err := net.SplitHostPort(host); err == nil {
				host = bare
			}
			if host = strings.TrimSpace(host); host == "" || strings.Contains(host, "=") {
				return nil, command.Usagef("--node %q: use one --node for each node, as in --node 1=10.0.0.1 --node 2=10.0.0.2", text)
			}
			nodes[int32(node)] = append(nodes[int32(node)], host)
		}
	}
	return nodes, nil
}

// whereTo returns a table that says which files go to which machine.
func whereTo(folder string, created []certs.Created) *command.Table {
	table := &command.Table{Header: []string{"COPY TO", "FILES"}}
	ca := filepath.Join(folder, "ca.pem")
	for _, made := range created {
		switch name := filepath.Base(made.File); {
		case len(made.Hosts) > 0 && made.Hosts[0] != LocalNames()[0]:
			table.Add(made.Hosts[0], ca+" "+made.File)
		case strings.HasPrefix(name, "client-"):
			table.Add(made.For, ca+" "+made.File+", there as client.pem")
		}
	}
	if len(table.Rows) > 0 {
		return table
	}
	has := func(prefix string) bool {
		return slices.ContainsFunc(created, func(made certs.Created) bool { return strings.HasPrefix(filepath.Base(made.File), prefix) })
	}
	next := &command.Table{}
	if has("node") || !has("service") {
		next.Add("start a node with", "stela serve --certs "+folder+" --auth required")
		next.Add("and connect with", "stela --certs "+folder+" topic list")
	}
	if has("service") {
		next.Add("start the order services with", "shop up --certs "+folder)
	}
	return next
}

// LocalNames returns how programs reach a node on this machine.
func LocalNames() []string {
	names := []string{"localhost", "127.0.0.1", "::1"}
	if host, err := os.Hostname(); err == nil && !slices.Contains(names, host) {
		names = append(names, host)
	}
	return names
}
