package server

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A setup that was copied from Kafka starts if this node can come close to it: values beyond a limit
// are lowered, and configs without effect are accepted. The node warns about each.

// limitedBrokerConfigs returns BrokerConfigs with the nearest limit in place of values beyond one.
func (c Config) limitedBrokerConfigs() map[string]string {
	configs := maps.Clone(c.BrokerConfigs)
	for name, limit := range map[string]int64{
		"message.max.bytes":          min(meta.MaxMessageBytes, c.SegmentBytes-segmentReserve), // A batch has to fit into a segment.
		meta.KeyMaxConnections:       meta.MaxConnections,
		meta.KeyConnectionsMaxIdleMs: meta.MaxIdleMs,
	} {
		if n, err := strconv.ParseInt(strings.TrimSpace(configs[name]), 10, 64); err == nil && n > limit {
			configs[name] = strconv.FormatInt(limit, 10)
		}
	}
	return configs
}

// providesProtection reports whether the flags protect the node at least as well as a config says
// that guards something in Kafka and has no effect here.
func (c Config) providesProtection(key *meta.ConfigKey, value string) bool {
	value = strings.TrimSpace(value)
	provides := func(protocol string) bool {
		login, encrypted := strings.HasPrefix(protocol, "SASL_"), strings.TrimPrefix(protocol, "SASL_") != "PLAINTEXT"
		return (!login || c.Auth == AuthRequired) && (!encrypted || c.TLS == TLSRequired)
	}
	switch key.Name {
	case "listener.security.protocol.map":
		return !slices.ContainsFunc(splitList(value), func(pair string) bool {
			_, protocol, _ := strings.Cut(pair, ":")
			return !provides(strings.ToUpper(strings.TrimSpace(protocol)))
		})
	case "security.inter.broker.protocol":
		return provides(value)
	case "authorizer.class.name":
		builtIn := []string{"org.apache.kafka.metadata.authorizer.StandardAuthorizer", "kafka.security.authorizer.AclAuthorizer"}
		return value == "" || c.Auth == AuthRequired && slices.Contains(builtIn, value)
	case "sasl.enabled.mechanisms", "sasl.mechanism.inter.broker.protocol", "sasl.mechanism.controller.protocol":
		return c.Auth == AuthRequired
	case "ssl.client.auth":
		return value == "none" || value == string(c.ClientCerts) || c.ClientCerts == ClientCertsRequired
	}
	return value == "" || value == key.Default
}

// needsAuth reports whether a config has an effect only if clients can log in.
func needsAuth(name string) bool {
	return slices.Contains([]string{meta.KeySuperUsers, meta.KeyAllowEveryone, meta.KeyPrincipalMappingRules, meta.KeyConnectionsMaxReauthMs}, name) ||
		strings.HasPrefix(name, "sasl.oauthbearer.") || strings.HasPrefix(name, "delegation.token.")
}

// warnAboutBrokerConfigs logs each of the given configs that does not apply as it was written.
func (s *Server) warnAboutBrokerConfigs(given map[string]string) {
	c := &s.config
	keys, nodes := meta.BrokerKeys(), max(len(c.Peers), 1)
	for i := range keys {
		name := keys[i].Name
		value, set := given[name]
		var warning string
		switch {
		case !set:
		case keys[i].NoEffect != "":
			warning = "it has no effect. " + keys[i].NoEffect
		case needsAuth(name) && c.Auth == AuthOff:
			warning = "it has no effect without --auth"
		case name == meta.KeyReplicaSelector:
			if _, known := meta.ParseReplicaSelector(value); !known {
				warning = "Java classes cannot be loaded, so consumers read from leaders. Use RackAwareReplicaSelector or LeaderSelector"
			}
		case value != c.BrokerConfigs[name]:
			warning = fmt.Sprintf("%s is above this node's limit, so %s is used", value, c.BrokerConfigs[name])
		case name == meta.KeyDefaultReplication && len(c.Join) == 0 && c.brokerNumber(name) != nodes:
			warning = fmt.Sprintf("every node has a replica of every partition, so %d is used", nodes)
		}
		if warning != "" {
			s.logger.Warn("broker config " + name + ": " + warning)
		}
	}
}
