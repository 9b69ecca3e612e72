package scripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/cmd/internal/command"
)

var groupsScript = script{
	name: "kafka-consumer-groups", summary: "list, describe and delete consumer groups, and reset their offsets",
	options: slices.Concat(connectionOptions, []option{
		{name: "list", help: "list groups"},
		{name: "describe", help: "show offsets and lag of groups, or what --members or --state asks for"},
		{name: "delete", help: "delete groups"},
		{name: "reset-offsets", help: "change the committed offsets of groups without members"},
		{name: "delete-offsets", help: "delete committed offsets of a group"},
		{name: "validate-regex", value: "PATTERN", help: "say whether a regular expression is valid for subscriptions"},
		{name: "group", value: "GROUP", repeatable: true, help: "the group; may be repeated"},
		{name: "all-groups", help: "all groups"},
		{name: "members", help: "describe members"},
		{name: "offsets", help: "describe offsets, which is the default"},
		{name: "state", value: "[STATE,...]", help: "describe the state; with --list, show it, or list only groups in these states"},
		{name: "type", value: "[TYPE,...]", help: "with --list, show the type, or list only groups of these types: classic, consumer"},
		{name: "verbose", help: "show also the leader epochs of offsets, and which partitions each member has"},
		{name: "topic", value: "TOPIC[:NUMBER,...]", repeatable: true, help: "the topic, or only some partitions, to reset or delete offsets of; may be repeated"},
		{name: "all-topics", help: "reset all topics that the group has offsets of"},
		{name: "to-earliest", help: "reset to the first record"},
		{name: "to-latest", help: "reset to the end"},
		{name: "to-current", help: "keep the committed offsets, and set others to the end"},
		{name: "to-offset", value: "OFFSET", help: "reset to this offset"},
		{name: "shift-by", value: "NUMBER", help: "move on by that many records, or back if it is negative"},
		{name: "to-datetime", value: "TIME", help: "reset to the first record at or after a time, as 2026-11-22T10:00:00.000, in UTC without another zone"},
		{name: "by-duration", value: "DURATION", help: "reset to how long ago, as P1DT2H3M4S"},
		{name: "from-file", value: "FILE", help: "reset to the offsets that --export has printed"},
		{name: "execute", help: "do it; without, only the new offsets are shown"},
		{name: "dry-run", help: "only show the new offsets"},
		{name: "export", help: "print the new offsets as CSV"},
		{name: "timeout", value: "MS", help: noEffect},
	}),
	run: runGroups,
}

func runGroups(ctx context.Context, c *call) error {
	action, err := c.action("list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex")
	if err != nil {
		return err
	}
	if action == "validate-regex" {
		c.validateRegex(c.text(action))
		return nil
	}
	if action != "list" && c.has("group") == c.has("all-groups") {
		return command.Usagef("--%s needs --group or --all-groups", action)
	}
	groups := c.texts("group")
	adm, err := command.GroupAdmin(ctx, c.admin, groups...)
	if err != nil {
		return err
	}
	defer adm.Close()
	if c.has("all-groups") {
		listed, err := command.ListConsumerGroups(ctx, adm)
		if err != nil {
			return err
		}
		groups = listed.Groups()
	}
	switch action {
	case "list":
		return c.listGroups(ctx, adm)
	case "describe":
		return c.describeGroups(ctx, adm, groups)
	case "delete":
		return c.deleteGroups(ctx, adm, groups)
	case "delete-offsets":
		return c.deleteOffsets(ctx, adm, groups)
	default:
		return c.resetOffsets(ctx, adm, groups)
	}
}

// validateRegex checks a pattern as the broker does, by the syntax of RE2.
func (c *call) validateRegex(text string) {
	_, err := regexp.Compile(text)
	if invalid, ok := errors.AsType[*syntax.Error](err); ok {
		fmt.Fprintf(c.out, "The regular expression `%s` is invalid: %s.\n", text, invalid.Code)
		return
	}
	fmt.Fprintf(c.out, "The regular expression `%s` is valid.\n", text)
}

func (c *call) listGroups(ctx context.Context, adm *kadm.Client) error {
	split := func(text string) []string {
		return strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return r == ',' || r == ' ' })
	}
	types, states := split(c.text("type")), split(c.text("state"))
	if slices.Contains(types, "share") {
		return command.Usagef("share groups are queues, not consumer groups; list them with 'stela queue list'")
	}
	typeOf := map[string]string{}
	if c.has("type") {
		for _, name := range []string{"Classic", "Consumer"} {
			listed, err := command.ListGroups(ctx, adm, strings.ToLower(name))
			if err != nil {
				return err
			}
			for group := range listed {
				typeOf[group] = name
			}
		}
	}
	listed, err := command.ListConsumerGroups(ctx, adm)
	if err != nil {
		return err
	}
	t := &table{}
	if c.has("type") || c.has("state") {
		t.header = c.groupColumns("GROUP", "TYPE", "STATE")
		t.widths = []int{25, 20, 20}
		for group := range listed {
			t.widths[0] = max(t.widths[0], len(group)+10)
		}
	}
	for _, g := range listed.Sorted() {
		if len(states) > 0 && !slices.Contains(states, strings.ToLower(g.State)) || len(types) > 0 && !slices.Contains(types, strings.ToLower(typeOf[g.Group])) {
			continue
		}
		t.rows = append(t.rows, c.groupColumns(g.Group, typeOf[g.Group], g.State))
	}
	t.write(c.out)
	return nil
}

// groupColumns returns the columns that --type and --state ask for.
func (c *call) groupColumns(group, kind, state string) []string {
	row := []string{group}
	if c.has("type") {
		row = append(row, kind)
	}
	if c.has("state") {
		row = append(row, state)
	}
	return row
}

func (c *call) describeGroups(ctx context.Context, adm *kadm.Client, groups []string) error {
	var failed command.Failures
	for _, name := range groups {
		g, err := command.DescribeGroup(ctx, adm, name)
		if err == nil && g.State == command.StateDead {
			err = command.WithHint(fmt.Errorf("consumer group '%s' does not exist", name), "list groups with --list")
		}
		if err == nil {
			err = c.printGroup(ctx, adm, g)
		}
		if err != nil {
			failed = append(failed, err)
		}
	}
	return failed.Err()
}

func (c *call) printGroup(ctx context.Context, adm *kadm.Client, g *command.Group) error {
	switch g.State {
	case "Empty":
		fmt.Fprintf(c.err, "Consumer group '%s' has no active members.\n", command.Escape(g.Name))
	case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
		fmt.Fprintf(c.err, "Warning: Consumer group '%s' is rebalancing.\n", command.Escape(g.Name))
	}
	var t *table
	switch {
	case c.has("members"):
		t = memberTable(g, c.has("verbose"))
	case c.has("state"):
		t = &table{
			header: []string{"GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"}, widths: []int{15, 25, 20, 20},
			rows: [][]string{{
				g.Name, fmt.Sprintf("%s  (%d)", command.BrokerAddress(g.Coordinator.Host, g.Coordinator.Port), g.Coordinator.NodeID), cmp.Or(g.Assignor, "-"), g.State, fmt.Sprint(len(g.Members)),
			}},
		}
	default:
		var err error
		if t, err = offsetTable(ctx, adm, g); err != nil {
			return err
		}
		if !c.has("verbose") {
			t.removeColumn(epochColumn)
		}
	}
	if len(t.rows) > 0 {
		fmt.Fprintln(c.out)
		t.write(c.out)
	}
	return nil
}

func memberTable(g *command.Group, verbose bool) *table {
	t := &table{header: []string{"GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS"}, widths: []int{15, 15, 17, 15, 15, 15, 15, 20, 15}}
	static := slices.ContainsFunc(g.Members, func(m command.Member) bool { return m.Instance != "" })
	if verbose {
		t.header = append(t.header, "CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT")
	}
	for _, m := range g.Members {
		count := 0
		m.Assigned.Each(func(string, int32) { count++ })
		row := []string{g.Name, m.ID, m.Instance, m.Host, m.Client, fmt.Sprint(count)}
		if verbose {
			row = append(row, m.Epoch, assignmentText(m.Assigned), m.TargetEpoch, assignmentText(m.Target))
		}
		t.rows = append(t.rows, row)
	}
	if !static {
		const instanceColumn = 2
		t.removeColumn(instanceColumn)
	}
	return t
}

// assignmentText returns partitions like orders:0,1;payments:2.
func assignmentText(assigned kadm.TopicsSet) string {
	var topics []string
	for _, topic := range assigned.Sorted() {
		topics = append(topics, topic.Topic+":"+joinNumbers(topic.Partitions))
	}
	return cmp.Or(strings.Join(topics, ";"), "-")
}

const epochColumn = 3 // of offsetTable

// offsetTable has the partitions that members are assigned, and the others that have a committed offset.
func offsetTable(ctx context.Context, adm *kadm.Client, g *command.Group) (*table, error) {
	progress, err := g.Progress(ctx, adm)
	if err != nil {
		return nil, err
	}
	t := &table{
		header: []string{"GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"},
		widths: []int{15, 15, 10, 15, 15, 15, 15, 15, 15},
	}
	known := func(number int64) string {
		if number < 0 {
			return "-"
		}
		return fmt.Sprint(number)
	}
	for _, p := range progress {
		if p.Committed < 0 && p.Member == nil {
			continue
		}
		row := []string{g.Name, p.Topic, fmt.Sprint(p.Partition), known(int64(p.Epoch)), known(p.Committed), known(p.End), "-", "-", "-", "-"}
		if p.Committed >= 0 && p.End >= 0 {
			row[6] = fmt.Sprint(p.End - p.Committed)
		}
		if m := p.Member; m != nil {
			row[7], row[8], row[9] = m.ID, m.Host, m.Client
		}
		t.rows = append(t.rows, row)
	}
	return t, nil
}

func (c *call) deleteGroups(ctx context.Context, adm *kadm.Client, groups []string) error {
	outcomes, err := command.DeleteGroups(ctx, adm, groups)
	if err != nil {
		return err
	}
	done, failed := outcomes.Split(slices.Sorted(maps.Keys(outcomes)), "group '%s' could not be deleted")
	names := command.Escape(strings.Join(done, "', '"))
	switch {
	case len(failed) == 0:
		fmt.Fprintf(c.out, "Deletion of requested consumer groups ('%s') was successful.\n", names)
	case len(done) > 0:
		fmt.Fprintf(c.out, "These consumer groups were deleted successfully: '%s'\n", names)
	}
	return failed.Err()
}
