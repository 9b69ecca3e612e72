package meta

import (
	"fmt"
	"slices"
	"strings"
)

// schemasTopic has the records of a schema registry.
const schemasTopic = "_schemas"

// HasSchemaRegistry reports whether the built-in schema registry is on.
func (v *View) HasSchemaRegistry() bool {
	for _, level := range v.configSources() {
		if value, ok := level.configs[KeySchemaRegistry]; ok {
			on, _ := parseBool(value)
			return on
		}
	}
	return false
}

// IsRegistryTopic reports whether a topic belongs to the built-in schema registry, which is its only writer.
func (v *View) IsRegistryTopic(name string) bool {
	return name == schemasTopic && v.HasSchemaRegistry()
}

// WhyRegistryTopic tells a client why the registry's topic rejects its request, and what to do.
const WhyRegistryTopic = "topic " + schemasTopic + " belongs to the built-in schema registry; use its API, or set " + KeySchemaRegistry + "=false first"

var errRegistryTopic = fmt.Errorf("%s: %w", WhyRegistryTopic, ErrPolicyViolation)

// WithRegistryDefaults returns the request for the registry's topic with the defaults that it needs, so that
// it does not matter who asks for the topic first.
func WithRegistryDefaults(r CreateTopic) *CreateTopic {
	if r.Partitions == -1 && len(r.Assignments) == 0 {
		r.Partitions = 1
	}
	for _, s := range [][2]string{{KeyCleanupPolicy, policyCompact}, {KeyEventStore, "false"}} {
		if !slices.ContainsFunc(r.Configs, func(c Setting) bool { return c.Name == s[0] }) {
			r.Configs = append(slices.Clip(r.Configs), Setting{Name: s[0], Value: &s[1]})
		}
	}
	return &r
}

// CheckHoldsSchemas returns why the registry cannot keep its schemas in a topic, or nil.
func (v *View) CheckHoldsSchemas(t *Topic) error {
	return v.checkHoldsSchemas(len(t.Partitions), t.EffectiveConfigs())
}

func (v *View) checkHoldsSchemas(partitions int, configs map[string]string) error {
	policy, _ := v.topicValue(findKey(v.config.catalog.topic, KeyCleanupPolicy), configs)
	switch {
	case partitions != 1:
		return fmt.Errorf("the schema registry needs one partition in topic %s, not %d: %w", schemasTopic, partitions, ErrPolicyViolation)
	case strings.TrimSpace(policy) != policyCompact:
		return fmt.Errorf("the schema registry needs %s=compact on topic %s, not %q: %w", KeyCleanupPolicy, schemasTopic, policy, ErrPolicyViolation)
	}
	return nil
}

// checkSchemaRegistry rejects a new value on which the nodes would disagree, or with which the registry could not work.
func (v *View) checkSchemaRegistry(t *alterTarget, configs map[string]string) error {
	value, isSet := configs[KeySchemaRegistry]
	if !isSet {
		return v.checkRegistryStaysOn(t)
	}
	if value == t.configs[KeySchemaRegistry] {
		return nil
	}
	if t.node != allNodes {
		return fmt.Errorf("%s applies to the whole cluster, so set it without naming a node: %w", KeySchemaRegistry, ErrInvalidConfig)
	}
	if on, _ := parseBool(value); on && v.TopicByName(schemasTopic) != nil {
		return v.CheckHoldsSchemas(v.TopicByName(schemasTopic))
	}
	return nil
}

// checkRegistryStaysOn is for a request that leaves the registry's config unset. A tool that prunes undeclared
// configs would otherwise turn the registry off, and then delete its topic as undeclared too.
func (v *View) checkRegistryStaysOn(t *alterTarget) error {
	wasOn, _ := parseBool(t.configs[KeySchemaRegistry])
	staysOn, _ := parseBool(v.config.BrokerConfigs[KeySchemaRegistry])
	if !wasOn || staysOn || v.TopicByName(schemasTopic) == nil {
		return nil
	}
	return fmt.Errorf("the schema registry is in use, and would stop without %s; keep that config, or set it to false: %w", KeySchemaRegistry, ErrPolicyViolation)
}
