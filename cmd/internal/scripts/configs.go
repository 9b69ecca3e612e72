package scripts

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

var configsScript = script{
	name: "kafka-configs", summary: "describe and alter configs of topics, brokers and groups, quotas, and passwords",
	options: slices.Concat(connectionOptions, []option{
		{name: "describe", help: "show configs"},
		{name: "alter", help: "change configs"},
		{name: "all", help: "show also defaults"},
		{name: "entity-type", value: "TYPE", repeatable: true, help: "topics, brokers, groups, users, clients or ips; users and clients can be used together"},
		{name: "entity-name", value: "NAME", repeatable: true, help: "the name of the entity, in the order of the types"},
		{name: "entity-default", help: "the default of the type instead of a name"},
		{name: "topic", value: "TOPIC", help: "short for --entity-type topics --entity-name TOPIC"},
		{name: "broker", value: "ID", help: "a broker"},
		{name: "broker-defaults", help: "all brokers"},
		{name: "user", value: "USER", help: "a user"},
		{name: "user-defaults", help: "all users without quotas of their own"},
		{name: "client", value: "CLIENT", help: "a client id"},
		{name: "client-defaults", help: "all client ids without quotas of their own"},
		{name: "ip", value: "ADDRESS", help: "an IP address"},
		{name: "ip-defaults", help: "all addresses without quotas of their own"},
		{name: "group", value: "GROUP", help: "a consumer group or a queue"},
		{name: "client-metrics", value: "NAME", refusal: "clients send no metrics here"},
		{name: "broker-logger", value: "ID", refusal: "start the node with --log-level"},
		{name: "add-config", value: "NAME=VALUE,...", help: "configs to set; a value with commas is in brackets: a=1,b=[2,3]"},
		{name: "add-config-file", value: "FILE", help: "a properties file with configs to set"},
		{name: "delete-config", value: "NAME,...", help: "configs to reset to their defaults"},
		{name: "force", help: noEffect},
	}),
	run: runConfigs,
}

// An entity is what configs or quotas are for.
type entity struct {
	kind    string // as --entity-type has it
	name    string
	isNamed bool
	// isDefault: all of the kind that have no configs of their own.
	isDefault bool
}

const (
	topicEntity  = "topics"
	brokerEntity = "brokers"
	groupEntity  = "groups"
	userEntity   = "users"
	clientEntity = "clients"
	ipEntity     = "ips"
)

// quotaTypes are the names of entities in the protocol, and in what is printed.
var quotaTypes = map[string]struct{ name, printed string }{
	userEntity: {"user", "user-principal"}, clientEntity: {"client-id", "client-id"}, ipEntity: {"ip", "ip"},
}

func runConfigs(ctx context.Context, c *call) error {
	action, err := c.action("describe", "alter")
	if err != nil {
		return err
	}
	entities, err := c.entities()
	if err != nil {
		return err
	}
	first := entities[0]
	if action == "describe" {
		adm, err := c.admin(ctx)
		if err != nil {
			return err
		}
		defer adm.Close()
		if quotaTypes[first.kind].name != "" {
			return c.describeQuotas(ctx, adm, entities)
		}
		return c.describeConfigs(ctx, adm, first)
	}
	if slices.ContainsFunc(entities, func(e entity) bool { return !e.isNamed && !e.isDefault }) {
		return command.Usagef("--alter needs the name of the entity, as with --entity-name")
	}
	set, err := c.configsToSet()
	if err != nil {
		return err
	}
	remove := strings.FieldsFunc(strings.Join(c.texts("delete-config"), ","), func(r rune) bool { return r == ',' || r == ' ' })
	if len(set)+len(remove) == 0 {
		return command.Usagef("--alter needs --add-config, --add-config-file or --delete-config")
	}
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	isPassword := func(name string) bool { return strings.HasPrefix(name, "SCRAM-") }
	switch {
	case quotaTypes[first.kind].name == "":
		err = c.alterConfigs(ctx, adm, first, set, remove)
	case slices.ContainsFunc(slices.AppendSeq(slices.Clone(remove), maps.Keys(set)), isPassword):
		err = alterPasswords(ctx, adm, entities, set, remove)
	default:
		err = alterQuotas(ctx, adm, entities, set, remove)
	}
	if err != nil {
		return err
	}
	if first.isDefault {
		fmt.Fprintf(c.out, "Completed updating default config for %s in the cluster.\n", first.kind)
	} else {
		fmt.Fprintf(c.out, "Completed updating config for %s %s.\n", strings.TrimSuffix(first.kind, "s"), command.Escape(first.name))
	}
	return nil
}

// entities returns what the options name.
func (c *call) entities() ([]entity, error) {
	short := map[string]string{"topic": topicEntity, "broker": brokerEntity, "group": groupEntity, "user": userEntity, "client": clientEntity, "ip": ipEntity}
	var all []entity
	named := 0 // of all, by --entity-name and --entity-default
	for _, o := range c.given {
		kind, isDefault := strings.CutSuffix(o.name, "-defaults")
		switch {
		case o.name == "entity-type":
			kind := strings.ToLower(o.value)
			if !slices.Contains([]string{topicEntity, brokerEntity, groupEntity, userEntity, clientEntity, ipEntity}, kind) {
				return nil, command.Usagef("--entity-type is %q; use topics, brokers, groups, users, clients or ips", o.value)
			}
			all = append(all, entity{kind: kind})
		case short[kind] != "":
			all = append(all, entity{kind: short[kind], name: o.value, isNamed: !isDefault, isDefault: isDefault})
		}
	}
	for _, o := range c.given {
		if o.name != "entity-name" && o.name != "entity-default" {
			continue
		}
		if named == len(all) || all[named].isNamed || all[named].isDefault {
			return nil, command.Usagef("--%s needs an --entity-type", o.name)
		}
		all[named].name, all[named].isNamed, all[named].isDefault = o.value, o.name == "entity-name", o.name == "entity-default"
		named++
	}
	switch {
	case len(all) == 0:
		return nil, command.Usagef("say what the configs are for, as --topic, --broker or --entity-type")
	case len(all) > 2 || len(all) == 2 && (all[0].kind == all[1].kind || all[0].kind != userEntity && all[0].kind != clientEntity || all[1].kind != userEntity && all[1].kind != clientEntity):
		return nil, command.Usagef("only users and clients can be used together")
	case all[0].kind == groupEntity && (all[0].isDefault || all[0].isNamed && all[0].name == ""):
		return nil, command.Usagef("groups take their defaults from the broker configs group.*; name a group")
	case all[0].kind == brokerEntity && all[0].isNamed:
		if _, err := strconv.ParseInt(all[0].name, 10, 32); err != nil {
			return nil, command.Usagef("%q is not the number of a broker; list them with 'stela cluster status'", all[0].name)
		}
	}
	return all, nil
}

// configsToSet returns the configs of --add-config and --add-config-file.
func (c *call) configsToSet() (map[string]string, error) {
	set, err := readProperties(c.text("add-config-file"), nil)
	if err != nil {
		return nil, err
	}
	added := command.Assignments{}
	for rest := c.text("add-config"); rest != ""; {
		name, value, ok := strings.Cut(rest, "=")
		if !ok {
			return nil, command.Usagef("--add-config: give name=value, and name=[value] if the value has a comma")
		}
		value = strings.TrimSpace(value)
		if strings.HasPrefix(value, "[") {
			if value, rest, ok = strings.Cut(value[1:], "]"); !ok {
				return nil, command.Usagef("--add-config has a [ without a ]; add it")
			}
			rest = strings.TrimPrefix(rest, ",")
		} else {
			value, rest, _ = strings.Cut(value, ",")
		}
		if err := added.Add(strings.TrimSpace(name), strings.TrimSpace(value)); err != nil {
			return nil, err
		}
	}
	maps.Copy(set, added)
	return set, nil
}

func (c *call) describeConfigs(ctx context.Context, adm *kadm.Client, e entity) error {
	names := []string{e.name}
	switch {
	case e.isNamed || e.isDefault:
	case e.kind == topicEntity:
		topics, err := command.ListTopics(ctx, adm, true)
		if err != nil {
			return err
		}
		names = names[:0]
		for _, t := range topics {
			names = append(names, t.Topic)
		}
	case e.kind == groupEntity:
		var err error
		if names, err = c.configurableGroups(ctx, adm); err != nil {
			return err
		}
	default:
		brokers, err := adm.ListBrokers(ctx)
		if err != nil {
			return fmt.Errorf("list brokers: %w", err)
		}
		names = names[:0]
		for _, id := range brokers.NodeIDs() {
			names = append(names, strconv.Itoa(int(id)))
		}
		names = append(names, "") // the defaults
	}
	which := map[bool]string{true: "All", false: "Dynamic"}[c.has("all")]
	for _, name := range names {
		configs, own, err := c.readConfigs(ctx, adm, e.kind, name)
		if err != nil {
			return err
		}
		if name == "" {
			fmt.Fprintf(c.out, "Default configs for %s in the cluster are:\n", e.kind)
		} else {
			fmt.Fprintf(c.out, "%s configs for %s %s are:\n", which, strings.TrimSuffix(e.kind, "s"), command.Escape(name))
		}
		for _, config := range configs {
			if !c.has("all") && config.Source != own {
				continue
			}
			synonyms := make([]string, len(config.Synonyms))
			for i, s := range config.Synonyms {
				synonyms[i] = fmt.Sprintf("%s:%s=%s", s.Source, s.Key, textOrNull(s.Value))
			}
			fmt.Fprintf(c.out, "  %s=%s sensitive=%t synonyms={%s}\n", config.Key, textOrNull(config.Value), config.Sensitive, strings.Join(synonyms, ", "))
		}
	}
	return nil
}

func textOrNull(text *string) string {
	if text == nil {
		return "null"
	}
	return *text
}

// readConfigs returns the configs of a topic, group or broker, or the defaults of brokers, and the source of those that were set for it.
func (c *call) readConfigs(ctx context.Context, adm *kadm.Client, kind, name string) (configs []kadm.Config, own kmsg.ConfigSource, err error) {
	var described kadm.ResourceConfigs
	switch {
	case kind == topicEntity:
		own = kmsg.ConfigSourceDynamicTopicConfig
		described, err = adm.DescribeTopicConfigs(ctx, name)
	case kind == groupEntity:
		own = kmsg.ConfigSourceGroupConfig
		configs, err = command.GroupConfigs(ctx, c.kafka, name)
		described = kadm.ResourceConfigs{{Name: name, Configs: configs}}
	case name == "":
		own = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		described, err = adm.DescribeBrokerConfigs(ctx)
	default:
		own = kmsg.ConfigSourceDynamicBrokerConfig
		id, _ := strconv.ParseInt(name, 10, 32) // entities has checked it
		described, err = adm.DescribeBrokerConfigs(ctx, int32(id))
	}
	found, missing := described.On(name, nil)
	if err = cmp.Or(err, missing, found.Err); err != nil {
		return nil, own, fmt.Errorf("configs of %s %s: %w", strings.TrimSuffix(kind, "s"), name, err)
	}
	slices.SortFunc(found.Configs, func(a, b kadm.Config) int { return strings.Compare(a.Key, b.Key) })
	return found.Configs, own, nil
}

func (c *call) alterConfigs(ctx context.Context, adm *kadm.Client, e entity, set map[string]string, remove []string) error {
	configs, own, err := c.readConfigs(ctx, adm, e.kind, e.name)
	if err != nil {
		return err
	}
	for _, name := range remove {
		isSet := func(config kadm.Config) bool { // The configs of a copy are described as defaults.
			return config.Key == name && (config.Source == own || strings.HasPrefix(name, "copy.") && config.MaybeValue() != "")
		}
		if !slices.ContainsFunc(configs, isSet) {
			return command.WithHint(fmt.Errorf("invalid config(s): %s is not set", name), "see what is with --describe")
		}
	}
	kind := map[string]kmsg.ConfigResourceType{
		topicEntity: kmsg.ConfigResourceTypeTopic, groupEntity: kmsg.ConfigResourceTypeGroupConfig, brokerEntity: kmsg.ConfigResourceTypeBroker,
	}[e.kind]
	outcomes, err := command.AlterConfigs(ctx, c.kafka, kind, []string{e.name}, set, remove)
	if err = cmp.Or(err, outcomes[e.name]); err != nil {
		return fmt.Errorf("alter configs: %w", err)
	}
	command.WarnNoEffect(ctx, c.kafka, c.err, "WARN:", kind, e.name)
	c.warnAboutReplicas(ctx, set)
	return nil
}

// warnAboutReplicas follows a change of configs. It does not ask beforehand, because Kafka's scripts never do.
func (c *call) warnAboutReplicas(ctx context.Context, set map[string]string) {
	if warning, _ := command.ReplicasWarning(ctx, c.kafka, set); warning != "" { // The change has succeeded in any case.
		fmt.Fprintln(c.err, "WARN:", warning)
	}
}

var passwordConfig = regexp.MustCompile(`^(?:iterations=(-?\d+),)?password=(.*)$`)

// alterPasswords sets or deletes the password of a user, for one or more mechanisms.
func alterPasswords(ctx context.Context, adm *kadm.Client, entities []entity, set map[string]string, remove []string) error {
	if len(entities) != 1 || entities[0].kind != userEntity || !entities[0].isNamed {
		return command.Usagef("only a user has passwords; name one with --user")
	}
	user := entities[0].name
	mechanism := func(name string) (kadm.ScramMechanism, error) {
		switch name {
		case "SCRAM-SHA-256":
			return kadm.ScramSha256, nil
		case "SCRAM-SHA-512":
			return kadm.ScramSha512, nil
		}
		return 0, command.Usagef("%s cannot be changed together with a password; use two calls", name)
	}
	var upserts []kadm.UpsertSCRAM
	for name, text := range set {
		m, err := mechanism(name)
		if err != nil {
			return err
		}
		parts := passwordConfig.FindStringSubmatch(text)
		if parts == nil {
			return command.Usagef("%s needs a password; give it as %s=[password=secret]", name, name)
		}
		iterations, _ := strconv.ParseInt(parts[1], 10, 32) // the broker refuses what is out of range
		if iterations <= 0 {
			iterations = 4096
		}
		upserts = append(upserts, kadm.UpsertSCRAM{User: user, Mechanism: m, Iterations: int32(iterations), Password: parts[2]})
	}
	var deletes []kadm.DeleteSCRAM
	for _, name := range remove {
		m, err := mechanism(name)
		if err != nil {
			return err
		}
		deletes = append(deletes, kadm.DeleteSCRAM{User: user, Mechanism: m})
	}
	altered, err := adm.AlterUserSCRAMs(ctx, deletes, upserts)
	for _, response := range altered {
		err = cmp.Or(err, command.WithMessage(response.Err, response.ErrMessage))
	}
	if err != nil {
		return fmt.Errorf("change the password of %s: %w", user, err)
	}
	return nil
}

func alterQuotas(ctx context.Context, adm *kadm.Client, entities []entity, set map[string]string, remove []string) error {
	var change kadm.AlterClientQuotaEntry
	for _, e := range entities {
		component := kadm.ClientQuotaEntityComponent{Type: quotaTypes[e.kind].name}
		if e.isNamed {
			component.Name = &e.name
		}
		change.Entity = append(change.Entity, component)
	}
	for name, text := range set {
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return command.Usagef("%s needs a number", name) // the text may be a password
		}
		change.Ops = append(change.Ops, kadm.AlterClientQuotaOp{Key: name, Value: value})
	}
	for _, name := range remove {
		change.Ops = append(change.Ops, kadm.AlterClientQuotaOp{Key: name, Remove: true})
	}
	altered, err := adm.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{change})
	for _, response := range altered {
		err = cmp.Or(err, command.WithMessage(response.Err, response.ErrMessage))
	}
	if err != nil {
		return fmt.Errorf("alter quotas: %w", err)
	}
	return nil
}

// describeQuotas prints quotas, and also who has a password if users are described.
func (c *call) describeQuotas(ctx context.Context, adm *kadm.Client, entities []entity) error {
	var wanted []kadm.DescribeClientQuotaComponent
	for _, e := range entities {
		component := kadm.DescribeClientQuotaComponent{Type: quotaTypes[e.kind].name, MatchType: kmsg.QuotasMatchTypeAny}
		switch {
		case e.isNamed:
			component.MatchType, component.MatchName = kmsg.QuotasMatchTypeExact, &e.name
		case e.isDefault:
			component.MatchType = kmsg.QuotasMatchTypeDefault
		}
		wanted = append(wanted, component)
	}
	described, err := adm.DescribeClientQuotas(ctx, true, wanted)
	if err != nil {
		return fmt.Errorf("describe quotas: %w", err)
	}
	for _, d := range described {
		var of, values []string
		for _, kind := range []string{userEntity, clientEntity, ipEntity} {
			for _, component := range d.Entity {
				switch {
				case component.Type != quotaTypes[kind].name:
				case component.Name == nil:
					of = append(of, "the default "+quotaTypes[kind].printed)
				default:
					of = append(of, fmt.Sprintf("%s '%s'", quotaTypes[kind].printed, command.Escape(*component.Name)))
				}
			}
		}
		for _, v := range d.Values {
			values = append(values, v.Key+"="+formatFloat(v.Value, 64))
		}
		slices.Sort(values)
		fmt.Fprintf(c.out, "Quota configs for %s are %s\n", strings.Join(of, ", "), strings.Join(values, ", "))
	}
	if len(entities) > 1 || entities[0].kind != userEntity || entities[0].isDefault {
		return nil
	}
	var users []string
	if entities[0].isNamed {
		users = []string{entities[0].name}
	}
	passwords, err := adm.DescribeUserSCRAMs(ctx, users...)
	if err != nil {
		return fmt.Errorf("describe users: %w", err)
	}
	for _, user := range passwords.Sorted() {
		if len(user.CredInfos) == 0 {
			continue
		}
		infos := make([]string, len(user.CredInfos))
		for i, info := range user.CredInfos {
			infos[i] = info.String()
		}
		fmt.Fprintf(c.out, "SCRAM credential configs for user-principal '%s' are %s\n", command.Escape(user.User), strings.Join(infos, ", "))
	}
	return nil
}
