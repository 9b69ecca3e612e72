package meta

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// An alterTarget is the topic, broker or group whose configs are altered.
type alterTarget struct {
	resource Resource
	topic    *Topic            // nil for a broker or group
	node     int32             // of a broker; allNodes for all
	configs  map[string]string // with the values that a topic inherits
	marks    ConfigMarks       // of configs

	requested map[string]string // the values that the request sets
	replaces  bool              // the request removes the configs that it leaves out
	converts  bool              // the request makes the topic an event store
	sponsor   *Sponsorship      // of a group; nil unless the request names one
}

// stored returns the configs as they are stored.
func (t *alterTarget) stored() map[string]string {
	if t.topic != nil {
		return t.topic.Configs
	}
	return t.configs
}

func (v *View) resolveResource(r Resource) (*alterTarget, error) {
	switch r.Type {
	case ResourceTopic:
		if err := CheckTopicName(r.Name); err != nil {
			return nil, err
		}
		topic := v.TopicByName(r.Name)
		if topic == nil {
			return nil, fmt.Errorf("topic %q: %w", r.Name, ErrUnknownTopic)
		}
		return &alterTarget{resource: r, topic: topic, configs: withInherited(topic.Configs), marks: topic.Marks}, nil
	case ResourceBroker:
		if r.Name == "" {
			return &alterTarget{resource: r, node: allNodes, configs: v.settings[allNodes], marks: v.settingMarks[allNodes]}, nil
		}
		node, err := strconv.ParseInt(r.Name, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("broker %q is not a number: %w", r.Name, ErrInvalidRequest)
		}
		if v.Broker(int32(node)) == nil {
			return nil, fmt.Errorf("broker %d: %w", node, ErrUnknownBroker)
		}
		return &alterTarget{resource: r, node: int32(node), configs: v.settings[int32(node)], marks: v.settingMarks[int32(node)]}, nil
	case ResourceGroup:
		return &alterTarget{resource: r, configs: v.Group(r.Name).Configs}, CheckGroupName(r.Name)
	default:
		return nil, fmt.Errorf("resource type %d has no configs: %w", r.Type, ErrInvalidRequest)
	}
}

// replaceConfigs handles AlterConfigs: configs that are not in the request are reset to their defaults.
func (m *StateMachine) replaceConfigs(r *AlterConfigs) ([][]byte, Response, error) {
	resources := make([]Resource, len(r.Resources))
	for i := range r.Resources {
		resources[i] = r.Resources[i].Resource
	}
	return m.alterResources(resources, r.ValidateOnly, r.Conversions, func(i int, t *alterTarget) (map[string]string, error) {
		configs := make(map[string]string)
		for _, c := range r.Resources[i].Configs {
			if _, twice := configs[c.Name]; twice {
				return nil, fmt.Errorf("config %s is given more than once: %w", c.Name, ErrInvalidRequest)
			}
			if c.Value == nil {
				return nil, fmt.Errorf("config %s has no value: %w", c.Name, ErrInvalidRequest)
			}
			configs[c.Name] = *c.Value
		}
		t.requested, t.sponsor, t.replaces = maps.Clone(configs), r.Sponsors[t.resource.Name], true
		for _, name := range []string{KeyCopySource, KeyCopyOrigin, keyCopyChecked, KeyCopyDefaults} {
			if _, named := configs[name]; t.topic != nil && t.configs[name] != "" && !named {
				configs[name] = t.configs[name] // Tools leave out read-only configs, and a topic must not open by accident.
			}
		}
		return configs, nil
	})
}

func (m *StateMachine) changeConfigs(r *IncrementalAlterConfigs) ([][]byte, Response, error) {
	resources := make([]Resource, len(r.Resources))
	for i := range r.Resources {
		resources[i] = r.Resources[i].Resource
	}
	return m.alterResources(resources, r.ValidateOnly, r.Conversions, func(i int, t *alterTarget) (map[string]string, error) {
		if id, given := r.TopicIDs[t.resource.Name]; given && t.topic != nil && t.topic.ID != id {
			return nil, fmt.Errorf("topic %q has been deleted and created again: %w", t.topic.Name, ErrPolicyViolation)
		}
		configs := maps.Clone(t.stored())
		if configs == nil {
			configs = make(map[string]string)
		}
		t.requested, t.sponsor = make(map[string]string), r.Sponsors[t.resource.Name]
		seen := make(map[string]bool)
		for _, change := range r.Resources[i].Changes {
			if seen[change.Name] {
				return nil, fmt.Errorf("config %s is given more than once: %w", change.Name, ErrInvalidRequest)
			}
			seen[change.Name] = true
			if err := m.change(configs, t, change); err != nil {
				return nil, err
			}
		}
		return configs, nil
	})
}

func (m *StateMachine) change(configs map[string]string, t *alterTarget, change ConfigChange) error {
	if change.Operation == ConfigDelete {
		delete(configs, change.Name)
		return nil
	}
	if change.Value == nil {
		return fmt.Errorf("config %s has no value: %w", change.Name, ErrInvalidRequest)
	}
	switch change.Operation {
	case ConfigSet:
		configs[change.Name] = *change.Value
		t.requested[change.Name] = *change.Value
		return nil
	case ConfigAppend, ConfigSubtract:
	default:
		return fmt.Errorf("operation %d on config %s: %w", change.Operation, change.Name, ErrInvalidRequest)
	}
	key := findKey(m.config.catalog.keysFor(t.resource.Type), change.Name)
	if key == nil {
		return unknownConfig(t.resource.Type, change.Name)
	}
	if key.Type != TypeList {
		return fmt.Errorf("config %s is not a list: append and subtract are not allowed: %w", change.Name, ErrInvalidConfig)
	}
	items := parseList(m.listValue(key, t))
	for _, item := range parseList(*change.Value) {
		if change.Operation == ConfigSubtract {
			items = slices.DeleteFunc(items, func(s string) bool { return s == item })
		} else if !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	configs[change.Name] = strings.Join(items, ",")
	return nil
}

// listValue returns the list to which items are appended: the value that is set, or else the default.
func (m *StateMachine) listValue(key *ConfigKey, t *alterTarget) string {
	if value, ok := t.configs[key.Name]; ok {
		return value
	}
	if t.topic != nil {
		value, _ := m.view.topicValue(key, t.configs)
		return value
	}
	return m.view.BrokerValue(key.Name)
}

// An alteration returns the new configs of the i-th resource of a request.
type alteration func(i int, t *alterTarget) (map[string]string, error)

func (m *StateMachine) alterResources(resources []Resource, validateOnly bool, checks map[string]ConversionCheck, next alteration) ([][]byte, Response, error) {
	if err := m.checkRequestSize(len(resources), "resources"); err != nil {
		return nil, nil, err
	}
	seen := make(map[Resource]int, len(resources))
	for _, r := range resources {
		seen[r]++
	}
	var records [][]byte
	result := &AlterConfigsResult{Resources: make([]AlterConfigsResourceResult, len(resources))}
	for i, r := range resources {
		response := &result.Resources[i]
		response.Resource = r
		if seen[r] > 1 {
			response.Err = fmt.Errorf("resource %q is in the request more than once: %w", r.Name, ErrInvalidRequest)
			continue
		}
		entry, err := m.alterOne(r, i, checks[r.Name], next)
		if err != nil {
			response.Err = err
			continue
		}
		if response.Unchanged = entry == nil; entry != nil && !validateOnly {
			records = append(records, entry)
		}
	}
	return records, result, nil
}

// alterOne returns the record that alters one resource, or nil if nothing changes.
func (m *StateMachine) alterOne(r Resource, i int, check ConversionCheck, next alteration) ([]byte, error) {
	t, err := m.view.resolveResource(r)
	if err != nil {
		return nil, err
	}
	asked, err := next(i, t)
	if err != nil {
		return nil, err
	}
	configs := asked
	if t.topic != nil {
		if configs, err = m.alterTopic(t, asked, check); err != nil {
			return nil, err
		}
	}
	if err := m.checkConfigs(r.Type, configs, t.configs); err != nil {
		return nil, err
	}
	if r.Type == ResourceGroup {
		return m.alterGroupConfigs(r.Name, configs, t.sponsor)
	}
	if r.Type == ResourceBroker {
		if err := m.view.checkInheritedLimits(t.node, configs); err != nil {
			return nil, err
		}
		if err := m.view.checkLeaderRacks(t, configs); err != nil {
			return nil, err
		}
		if err := m.view.checkSchemaRegistry(t, configs); err != nil {
			return nil, err
		}
	}
	_, setsMinInsync := t.requested[KeyMinInsyncReplicas]
	marks := marksOf(configs, t.marks, setsMinInsync || configs[KeyMinInsyncReplicas] != t.configs[KeyMinInsyncReplicas])
	if t.converts {
		marks |= markConverted
	}
	if t.topic != nil {
		configs = configsToStore(asked, configs)
	}
	if maps.Equal(configs, t.stored()) && marks == t.marks {
		return nil, nil
	}
	if t.topic != nil {
		return marks.append(appendConfigs(append([]byte{recordConfigs}, t.topic.ID[:]...), configs)), nil
	}
	return marks.append(appendConfigs(binary.AppendVarint([]byte{recordSettings}, int64(t.node)), configs)), nil
}

// alterTopic returns the effective configs of a topic that is asked to store some, or why it cannot have them.
func (m *StateMachine) alterTopic(t *alterTarget, asked map[string]string, check ConversionCheck) (map[string]string, error) {
	configs := withInherited(asked)
	t.keepEventStore(asked, configs)
	if err := checkStaysCopy(t.topic, configs); err != nil {
		return nil, err
	}
	if err := m.checkTiering(t.topic.Name, t.configs, withoutRetention(configs)); err != nil {
		return nil, err
	}
	if err := m.view.checkKeepsDeadLetters(t.topic, configs); err != nil {
		return nil, err
	}
	if m.view.IsRegistryTopic(t.topic.Name) {
		if err := m.view.checkHoldsSchemas(len(t.topic.Partitions), configs); err != nil {
			return nil, err
		}
	}
	return m.alterEventStore(t, configs, check)
}

func unknownConfig(t ResourceType, name string) error {
	kind := map[ResourceType]string{ResourceTopic: "topic", ResourceBroker: "broker", ResourceGroup: "group"}[t]
	return fmt.Errorf("Unknown %s config name: %s: %w", kind, name, ErrInvalidConfig) //nolint:staticcheck // Clients match Kafka's words.
}

// checkConfigs checks all configs that are set for a resource, each by itself and in combination. What a broker had before is not
// checked again: an older release may have taken it for a custom config.
func (m *StateMachine) checkConfigs(t ResourceType, configs, before map[string]string) error {
	keys := m.config.catalog.keysFor(t)
	size := 0
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		size += len(name) + len(configs[name])
		key := findKey(keys, name)
		if t == ResourceBroker {
			if old, had := before[name]; had && old == configs[name] {
				continue
			}
			if key == nil || key.Dynamic {
				if err := checkNotGuard(keys, name, configs[name]); err != nil {
					return err
				}
			}
			if key == nil { // a custom config
				continue
			}
		}
		if key == nil {
			return unknownConfig(t, name)
		}
		if t == ResourceBroker && !key.Dynamic {
			return fmt.Errorf("config %s can only be set when the broker starts: %w", name, ErrInvalidRequest)
		}
		if err := key.Check(configs[name]); err != nil {
			return err
		}
	}
	if size > m.config.MaxConfigBytes {
		return fmt.Errorf("configs of %d bytes, at most %d are allowed: %w", size, m.config.MaxConfigBytes, ErrPolicyViolation)
	}
	if t != ResourceTopic {
		return nil
	}
	effective := func(name string) string {
		value, _ := m.view.topicValue(findKey(keys, name), configs)
		return value
	}
	if least, most := effective(keyMinCompactionLag), effective(keyMaxCompactionLag); parseLong(least, 0) > parseLong(most, 0) {
		return fmt.Errorf("%s is %s, which is more than %s, %s: %w", keyMinCompactionLag, least, keyMaxCompactionLag, most, ErrInvalidConfig)
	}
	if isEventStore(configs) && slices.Contains(parseList(effective(KeyCleanupPolicy)), policyCompact) {
		return fmt.Errorf("%s of an event store cannot have compact, which would drop events: %w", KeyCleanupPolicy, ErrInvalidConfig)
	}
	return nil
}
