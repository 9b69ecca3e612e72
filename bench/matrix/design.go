package matrix

import (
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
)

// A program is a main package that runs as one process.
type program struct {
	dir  string // relative to the repository
	role baseline.Role
}

func (p program) name() string { return path.Base(p.dir) }

// An architecture is a set of programs, and the changes that the matrix makes to their source.
type architecture struct {
	name        string
	onLog       bool // the programs need a cluster
	programs    []program
	provider    program
	paymentRole baseline.Role // of the program that contains payment

	paymentChange change
	loyaltyChange change
}

// A design is an architecture in one of its forms, and a column of the matrix.
type design struct {
	*architecture
	id      string
	summary string
	flags   []string // of every program
}

const (
	commands = "bench/matrix/cmd/"
	modules  = "bench/matrix/internal/baseline/"
	shop     = "services/shop/cmd/shop-"
)

// designs returns the baselines, and the event-driven services last.
func designs() []design {
	provider := program{commands + "provider", baseline.Provider}
	monolith := &architecture{
		name: "monolith", programs: []program{{commands + "monolith", baseline.Front}},
		provider: provider, paymentRole: baseline.Front,
		paymentChange: reviseModule(modules + "payments"), loyaltyChange: loyaltyModule(),
	}
	http := &architecture{
		name: "http", programs: []program{
			{commands + "http-payment", baseline.Payment},
			{commands + "http-inventory", baseline.Inventory},
			{commands + "http-shipping", baseline.Shipping},
			{commands + "http-order", baseline.Front},
		},
		provider: provider, paymentRole: baseline.Payment,
		paymentChange: reviseModule(modules + "payments"), loyaltyChange: loyaltyService(),
	}
	events := &architecture{
		name: "events", onLog: true, programs: []program{
			{shop + "order", baseline.Order},
			{shop + "payment", baseline.Payment},
			{shop + "inventory", baseline.Inventory},
			{shop + "shipping", baseline.Shipping},
			{shop + "query", baseline.Query},
			{shop + "gateway", baseline.Front},
		},
		provider: program{shop + "psp", baseline.Provider}, paymentRole: baseline.Payment,
		paymentChange: reviseModule("services/shop/payment"), loyaltyChange: loyaltyConsumer(),
	}
	return []design{
		{monolith, "monolith", "One process with one database. It responds when the order has ended.", nil},
		{
			monolith, "monolith-queue",
			"The monolith with a durable job queue and an audit table. It responds when the job is on disk.",
			[]string{"--queue", "--history"},
		},
		{http, "http", "An order service calls payment, inventory and shipping, and then responds. Each has a database.", nil},
		{
			http, "http-resilient",
			"The HTTP services with timeouts, retries, circuit breakers and an audit table. They void a charge that timed out.",
			[]string{"--resilient", "--history"},
		},
		{
			http, "http-queue", "The resilient HTTP services with a durable job queue in the order service.",
			[]string{"--resilient", "--queue", "--history"},
		},
		{events, "events", "Stela's order services: six processes on three nodes. The gateway responds when the order is in the log.", nil},
	}
}

// arguments returns the command line of a design's program.
func (d design) arguments(role baseline.Role, port int, data string, cluster *bench.Cluster) []string {
	address := baseline.Address(port, role)
	if !d.onLog {
		if role == baseline.Provider {
			return []string{"--listen", address, "--data", data}
		}
		return append([]string{"--port", strconv.Itoa(port), "--data", data}, d.flags...)
	}
	args := []string{
		"--brokers", strings.Join(cluster.Brokers, ","), "--http", strings.Join(cluster.HTTP, ","),
		"--listen", address, "--log-level", "warn",
	}
	switch role {
	case baseline.Front:
		return args
	case baseline.Order:
		prices := fmt.Sprintf("%[1]s=%[3]d,%[2]s=%[3]d", baseline.Article, baseline.SoldOut, baseline.PriceMinor/100)
		return append(args, "--data", data, "--price", prices)
	case baseline.Inventory:
		return append(args, "--data", data, "--stock", fmt.Sprintf("%s=%d", baseline.Article, baseline.OpeningStock))
	default:
		return append(args, "--data", data)
	}
}
