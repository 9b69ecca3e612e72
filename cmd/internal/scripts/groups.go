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
	"github.com/twmb/franz-go/pkg/kerr"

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

// A groupInfo describes a group of either protocol.
type groupInfo struct {
	name, state, assignor string
	coordinator           kadm.BrokerDetail
	members               []memberInfo
}

type memberInfo struct {
	id, instance, client, host string
	assigned                   kadm.TopicsSet

	// With the newer protocol, members move from one assignment to the next at their own pace.
	epoch, targetEpoch string
	target             kadm.TopicsSet
}

const stateDead = "Dead"

// describeGroup asks for a group of the newer protocol, and then for a classic one. A group that does not exist is dead.
func describeGroup(ctx context.Context, adm *kadm.Client, name string) (*groupInfo, error) {
	if described, err := adm.DescribeConsumerGroups(ctx, name); err == nil && described[name].Err == nil && described[name].Group != "" {
		d := described[name]
		g := &groupInfo{name: name, state: d.State, assignor: d.AssignorName, coordinator: d.Coordinator}
		for _, m := range d.Members {
			g.members = append(g.members, memberInfo{
				m.MemberID, textOrEmpty(m.InstanceID), m.ClientID, m.ClientHost, m.Assignment, fmt.Sprint(m.MemberEpoch), fmt.Sprint(d.AssignmentEpoch), m.TargetAssignment,
			})
		}
		return g, nil
	}
	described, err := adm.DescribeGroups(ctx, name)
	d := described[name]
	if err = cmp.Or(err, d.Err); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, fmt.Errorf("describe group %s: %w", name, err)
	}
	g := &groupInfo{name: name, state: cmp.Or(d.State, stateDead), assignor: d.Protocol, coordinator: d.Coordinator}
	for _, m := range d.Members {
		info := memberInfo{
			id: m.MemberID, instance: textOrEmpty(m.InstanceID), client: m.ClientID, host: m.ClientHost, assigned: kadm.TopicsSet{}, epoch: "-", targetEpoch: "-",
		}
		if assigned, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range assigned.Topics {
				info.assigned.Add(t.Topic, t.Partitions...)
			}
		}
		g.members = append(g.members, info)
	}
	return g, nil
}

func textOrEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

func (c *call) describeGroups(ctx context.Context, adm *kadm.Client, groups []string) error {
	var failed command.Failures
	for _, name := range groups {
		g, err := describeGroup(ctx, adm, name)
		if err == nil && g.state == stateDead {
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

func (c *call) printGroup(ctx context.Context, adm *kadm.Client, g *groupInfo) error {
	switch g.state {
	case "Empty":
		fmt.Fprintf(c.err, "Consumer group '%s' has no active members.\n", command.Escape(g.name))
	case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
		fmt.Fprintf(c.err, "Warning: Consumer group '%s' is rebalancing.\n", command.Escape(g.name))
	}
	var t *table
	switch {
	case c.has("members"):
		t = g.memberTable(c.has("verbose"))
	case c.has("state"):
		t = &table{
			header: []string{"GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"}, widths: []int{15, 25, 20, 20},
			rows: [][]string{{
				g.name, fmt.Sprintf("%s  (%d)", command.BrokerAddress(g.coordinator.Host, g.coordinator.Port), g.coordinator.NodeID), cmp.Or(g.assignor, "-"), g.state, fmt.Sprint(len(g.members)),
			}},
		}
	default:
		var err error
		if t, err = g.offsetTable(ctx, adm); err != nil {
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

func (g *groupInfo) memberTable(verbose bool) *table {
	t := &table{header: []string{"GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS"}, widths: []int{15, 15, 17, 15, 15, 15, 15, 20, 15}}
	static := slices.ContainsFunc(g.members, func(m memberInfo) bool { return m.instance != "" })
	if verbose {
		t.header = append(t.header, "CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT")
	}
	for _, m := range g.members {
		count := 0
		m.assigned.Each(func(string, int32) { count++ })
		row := []string{g.name, m.id, m.instance, m.host, m.client, fmt.Sprint(count)}
		if verbose {
			row = append(row, m.epoch, assignmentText(m.assigned), m.targetEpoch, assignmentText(m.target))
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
func (g *groupInfo) offsetTable(ctx context.Context, adm *kadm.Client) (*table, error) {
	committed, err := committedOffsets(ctx, adm, g.name)
	if err != nil {
		return nil, err
	}
	partitions := committed.TopicsSet()
	owner := map[string]map[int32]*memberInfo{}
	for i := range g.members {
		m := &g.members[i]
		partitions.Merge(m.assigned)
		m.assigned.Each(func(topic string, partition int32) {
			if owner[topic] == nil {
				owner[topic] = map[int32]*memberInfo{}
			}
			owner[topic][partition] = m
		})
	}
	t := &table{
		header: []string{"GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"},
		widths: []int{15, 15, 10, 15, 15, 15, 15, 15, 15},
	}
	if len(partitions) == 0 {
		return t, nil
	}
	ends, err := command.ListOffsets(ctx, adm.ListEndOffsets, partitions.Topics()...)
	if err != nil && len(ends) == 0 {
		return nil, fmt.Errorf("list offsets: %w", err)
	}
	for _, topic := range partitions.Sorted() {
		for _, p := range topic.Partitions {
			row := []string{g.name, topic.Topic, fmt.Sprint(p), "-", "-", "-", "-", "-", "-", "-"}
			current, isCommitted := committed.Lookup(topic.Topic, p)
			end, ok := ends.Lookup(topic.Topic, p)
			hasEnd := ok && end.Err == nil
			if isCommitted {
				row[4] = fmt.Sprint(current.At)
				if current.LeaderEpoch >= 0 {
					row[epochColumn] = fmt.Sprint(current.LeaderEpoch)
				}
			}
			if hasEnd {
				row[5] = fmt.Sprint(end.Offset)
			}
			if isCommitted && hasEnd {
				row[6] = fmt.Sprint(end.Offset - current.At)
			}
			if m := owner[topic.Topic][p]; m != nil {
				row[7], row[8], row[9] = m.id, m.host, m.client
			}
			t.rows = append(t.rows, row)
		}
	}
	return t, nil
}

// committedOffsets returns what a group has committed.
func committedOffsets(ctx context.Context, adm *kadm.Client, group string) (kadm.Offsets, error) {
	fetched, err := adm.FetchOffsets(ctx, group)
	if err = cmp.Or(err, fetched.Error()); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, fmt.Errorf("offsets of group %s: %w", group, err)
	}
	offsets := fetched.Offsets()
	offsets.DeleteFunc(func(o kadm.Offset) bool { return o.At < 0 })
	return offsets, nil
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
