package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/topiccmd"
)

// The sources of a broker config's value, from the weakest to the strongest.
const (
	sourceDefault = "default"
	sourceStart   = "start"
	sourceCluster = "cluster"
	sourceNode    = "node"
)

// A BrokerConfig is the value that a config has on some nodes.
type BrokerConfig struct {
	Name      string  `json:"name"`
	Value     *string `json:"value"` // nil if there is none or it is sensitive
	Sensitive bool    `json:"sensitive,omitempty"`
	Dynamic   bool    `json:"dynamic"`
	Source    string  `json:"source"`
	Nodes     []int32 `json:"nodes"`
}

func (c *BrokerConfig) text() string {
	switch {
	case c.Value != nil:
		return *c.Value
	case c.Sensitive && c.Source != sourceDefault:
		return cli.Hidden
	}
	return "-"
}

// clusterConfig is 'cluster config get', 'set' and 'unset'.
type clusterConfig struct {
	*cli.Globals
	node string // "" for all nodes, as in Kafka's protocol
	all  bool
}

func newClusterConfig(g *cli.Globals) *cobra.Command {
	c := &clusterConfig{Globals: g}
	get := &cobra.Command{
		Use:   "get [NAME...]",
		Short: "Show broker configs and where their values come from",
		Long: `Show the named broker configs of the running nodes, or all that are set. The
source of a value is default, start ('stela serve'), cluster or node; each
overrides those before it.`,
		Example: `  stela cluster config get
  stela cluster config get log.retention.ms --node 2`,
		RunE: func(cmd *cobra.Command, args []string) error { return c.get(cmd.Context(), args) },
	}
	get.Flags().BoolVar(&c.all, "all", false, "also show configs that have their default value")
	set := &cobra.Command{
		Use:   "set NAME=VALUE...",
		Short: "Change broker configs while the cluster runs",
		Example: `  stela cluster config set log.retention.ms=86400000
  stela cluster config set fetch.catch.up.bytes.per.second=50000000 --node 2`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			pairs, err := cli.ParseAssignments(args)
			if err != nil {
				return err
			}
			return c.change(cmd.Context(), pairs, nil)
		},
	}
	unset := &cobra.Command{
		Use:     "unset NAME...",
		Short:   "Remove values that 'set' has stored",
		Example: "  stela cluster config unset log.retention.ms",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.change(cmd.Context(), nil, slices.Compact(slices.Sorted(slices.Values(args))))
		},
	}
	for _, cmd := range []*cobra.Command{get, set, unset} {
		node := cmd.Flags().Int32("node", 0, "the `number` of one node (default the whole cluster)")
		cmd.PreRun = func(cmd *cobra.Command, _ []string) {
			if cmd.Flags().Changed("node") {
				c.node = strconv.Itoa(int(*node))
			}
		}
	}
	return cli.NewParent("config", "Show and change the configs of brokers", get, g.AddYes(set), g.AddYes(unset))
}

// NodeConfigs returns the configs of one node.
func NodeConfigs(ctx context.Context, cl *kgo.Client, node int32) ([]BrokerConfig, error) {
	resources, err := command.DescribeConfigs(ctx, cl, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)))
	sources := map[kmsg.ConfigSource]string{
		kmsg.ConfigSourceStaticBrokerConfig: sourceStart, kmsg.ConfigSourceDynamicDefaultBrokerConfig: sourceCluster, kmsg.ConfigSourceDynamicBrokerConfig: sourceNode,
	}
	var configs []BrokerConfig
	for _, resource := range resources {
		err = cmp.Or(err, command.ResponseError(resource.ErrorCode, resource.ErrorMessage))
		for _, c := range resource.Configs {
			configs = append(configs, BrokerConfig{c.Name, c.Value, c.IsSensitive, !c.ReadOnly, cmp.Or(sources[c.Source], sourceDefault), []int32{node}})
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the configs of node %d: %w", node, err)
	}
	return configs, nil
}

// read returns, by name, the values on the selected nodes. It fails if one of names is unknown: the
// cluster would store a misspelled name, as Kafka does for plug-ins.
func (c *clusterConfig) read(ctx context.Context, cl *kgo.Client, names []string) (map[string][]BrokerConfig, error) {
	ctx, cancel := context.WithTimeout(ctx, cli.ResponseTimeout)
	defer cancel()
	brokers, err := command.NewAdmin(cl).ListBrokers(ctx)
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	all := map[string][]BrokerConfig{}
	var failed command.Failures
	for _, node := range brokers.NodeIDs() {
		if c.node != "" && c.node != strconv.Itoa(int(node)) {
			continue
		}
		configs, err := NodeConfigs(ctx, cl, node)
		if err != nil {
			failed = append(failed, err)
		}
		for _, config := range configs {
			values := all[config.Name]
			if i := slices.IndexFunc(values, func(v BrokerConfig) bool { return v.Source == config.Source && v.text() == config.text() }); i >= 0 {
				values[i].Nodes = append(values[i].Nodes, node)
			} else {
				all[config.Name] = append(values, config)
			}
		}
	}
	if len(all) == 0 {
		missing := command.WithHint(fmt.Errorf("node %s is not running", c.node), "the running nodes are %s", cli.JoinNumbers(brokers.NodeIDs()))
		return nil, cmp.Or(append(failed, missing)...)
	}
	for _, err := range failed {
		fmt.Fprintf(c.Err, "warning: %s\n", command.OneLine(err.Error()))
	}
	for _, name := range names {
		if all[name] == nil {
			return nil, command.WithHint(fmt.Errorf("unknown broker config %q", name), "did you mean %q?", command.Nearest(name, slices.Sorted(maps.Keys(all))))
		}
	}
	return all, nil
}

func (c *clusterConfig) get(ctx context.Context, names []string) error {
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	all, err := c.read(ctx, cl, names)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		names = slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
			return !c.all && !slices.ContainsFunc(all[name], func(v BrokerConfig) bool { return v.Source != sourceDefault })
		})
	}
	shown, t := []BrokerConfig{}, &command.Table{Header: []string{"CONFIG", "VALUE", "SOURCE", "DYNAMIC", "NODES"}}
	for _, name := range names {
		for _, v := range all[name] {
			shown = append(shown, v)
			t.Add(name, v.text(), v.Source, v.Dynamic, cli.JoinNumbers(v.Nodes))
		}
	}
	return c.Print(shown, t)
}

func (c *clusterConfig) change(ctx context.Context, set command.Assignments, unset []string) error {
	names, status := unset, "unset"
	if len(set) > 0 {
		names, status = slices.Sorted(maps.Keys(set)), "set"
	}
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	all, err := c.read(ctx, cl, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.ContainsFunc(all[name], func(v BrokerConfig) bool { return v.Dynamic }) {
			return command.WithHint(fmt.Errorf("%s is static, so it cannot change while a node runs", name),
				"change it in the flags or the config file of 'stela serve', and restart the nodes one at a time")
		}
	}
	change := topiccmd.ConfigChange{Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig, Set: set, Remove: unset}
	if c.node != "" {
		change.Source = kmsg.ConfigSourceDynamicBrokerConfig
	}
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "log.") }) {
		if err := topiccmd.ConfirmCleanup(ctx, c.Globals, cl, change); err != nil {
			return err
		}
	}
	if err := topiccmd.ConfirmReplicas(ctx, c.Globals, cl, set); err != nil {
		return err
	}
	outcomes, err := command.AlterConfigs(ctx, cl, kmsg.ConfigResourceTypeBroker, []string{c.node}, set, unset)
	if err = cmp.Or(err, outcomes[c.node]); err != nil {
		return fmt.Errorf("change %s: %w", strings.Join(names, ", "), err)
	}
	for _, name := range names {
		for _, v := range all[name] {
			c.warnOtherValue(&v, len(unset) > 0)
		}
	}
	if len(set) > 0 {
		c.WarnNoEffect(ctx, cl, kmsg.ConfigResourceTypeBroker, c.node)
	}
	return c.PrintDone("CONFIG", status, names, nil)
}

// warnOtherValue warns about a value that stays in force although the user may expect otherwise.
func (c *clusterConfig) warnOtherValue(v *BrokerConfig, isUnset bool) {
	switch {
	case v.Source == sourceNode && c.node == "":
		for _, node := range v.Nodes {
			fmt.Fprintf(c.Err, "warning: node %d keeps its own value; remove it with 'stela cluster config unset %s --node %[1]d'\n", node, command.Escape(v.Name))
		}
	case isUnset && v.Source == sourceCluster && c.node != "":
		fmt.Fprintf(c.Err, "warning: %s is set for the whole cluster; leave out --node to unset that\n", command.Escape(v.Name))
	case isUnset && v.Source == sourceStart:
		fmt.Fprintf(c.Err, "warning: %s keeps the value that 'stela serve' was started with on node %s\n", v.Name, cli.JoinNumbers(v.Nodes))
	}
}
