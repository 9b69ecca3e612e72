package server

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/server/internal/api/kafka"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// autoCreateTopics reports whether a topic is created when a client first names it.
func (c Config) autoCreateTopics() bool {
	value, ok := c.BrokerConfigs[meta.KeyAutoCreateTopics]
	return !c.NoAutoCreate && (!ok || isTrue(value))
}

func isTrue(text string) bool { return strings.EqualFold(strings.TrimSpace(text), "true") }

// BrokerConfigNames returns the names that BrokerConfigs may have, sorted.
func BrokerConfigNames() []string {
	keys := meta.BrokerKeys()
	names := make([]string, len(keys))
	for i := range keys {
		names[i] = keys[i].Name
	}
	return names
}

// brokerValue returns what BrokerConfigs or else the key's default says.
func (c Config) brokerValue(name string) string {
	keys := meta.BrokerKeys()
	text, ok := c.BrokerConfigs[name]
	if i := slices.IndexFunc(keys, func(k meta.ConfigKey) bool { return k.Name == name }); !ok && i >= 0 {
		text = keys[i].Default
	}
	return text
}

// brokerNumber is brokerValue for a number. The configuration must be valid.
func (c Config) brokerNumber(name string) int {
	text := c.brokerValue(name)
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		panic(fmt.Sprintf("BUG: broker config %s is %q", name, text))
	}
	return n
}

// brokerMillis is brokerNumber for a time in milliseconds.
func (c Config) brokerMillis(name string) time.Duration {
	return time.Duration(c.brokerNumber(name)) * time.Millisecond
}

// idleTimeout returns after what time without a request a Kafka connection is closed.
func (c Config) idleTimeout() time.Duration {
	if idle := c.brokerMillis(meta.KeyConnectionsMaxIdleMs); idle > 0 {
		return idle
	}
	return 100 * 365 * 24 * time.Hour // never
}

func (c Config) validateBrokerConfigs() error {
	known := map[string]*meta.ConfigKey{}
	keys := meta.BrokerKeys()
	for i := range keys {
		known[keys[i].Name] = &keys[i]
	}
	for _, name := range slices.Sorted(maps.Keys(c.BrokerConfigs)) {
		key := known[name]
		if key == nil {
			return fmt.Errorf("unknown broker config %q", name)
		}
		if key.Guards && !c.providesProtection(key, c.BrokerConfigs[name]) {
			return fmt.Errorf("broker config %s has no effect here, and the node would be less protected than it says. %s", name, key.NoEffect)
		}
		if err := key.Check(c.BrokerConfigs[name]); err != nil {
			return err
		}
	}
	return c.checkConflictingSettings()
}

// checkConflictingSettings refuses broker configs that contradict other fields of the configuration: clients would see them,
// but they would have no effect.
func (c Config) checkConflictingSettings() error {
	for name, flag := range map[string]string{
		meta.KeyListeners: "--kafka HOST:PORT", meta.KeyAdvertisedListeners: "--kafka HOST:PORT,ADVERTISED-HOST:PORT",
		meta.KeyLogDirs: "--data", "log.dir": "--data", "metadata.log.dir": "--data",
	} {
		if _, ok := c.BrokerConfigs[name]; ok {
			return fmt.Errorf("broker config %s: use the flag %s instead", name, flag)
		}
	}
	if value, ok := c.BrokerConfigs[meta.KeyLeaderRacks]; ok {
		return fmt.Errorf("broker config %s must be the same on all nodes: run 'stela cluster config set %[1]s=%s' instead", meta.KeyLeaderRacks, value)
	}
	for name, real := range map[string]int{
		meta.KeyNodeID: int(c.Node), meta.KeyBrokerID: int(c.Node), meta.KeyDataShards: c.DataShards,
	} {
		if value, ok := c.BrokerConfigs[name]; ok && c.brokerNumber(name) != real {
			return fmt.Errorf("broker config %s is %s, but this node has %d", name, value, real)
		}
	}
	if value, ok := c.BrokerConfigs[meta.KeyAutoCreateTopics]; ok && c.NoAutoCreate && isTrue(value) {
		return fmt.Errorf("broker config %s is %s, but automatic creation of topics is turned off", meta.KeyAutoCreateTopics, value)
	}
	return nil
}

// metaConfigs returns this node's configs as clients see them: those that follow from other fields, and BrokerConfigs.
func (s *Server) metaConfigs(bound []kafka.BoundListener) map[string]string {
	c := &s.config
	shards := c.DataShards
	if formed := s.replication.Shards(); formed > 0 { // the configuration may have changed since
		shards = formed
	}
	var listening, advertised []string
	for i := range bound {
		address := &bound[i].Advertised
		listening = append(listening, address.Name+"://"+bound[i].Addr().String())
		if address.Host != "" {
			advertised = append(advertised, address.Name+"://"+net.JoinHostPort(address.Host, strconv.Itoa(int(address.Port))))
		}
	}
	configs := map[string]string{
		meta.KeyAutoCreateTopics:   strconv.FormatBool(c.autoCreateTopics()),
		meta.KeyBrokerID:           strconv.Itoa(int(c.Node)),
		meta.KeyDataShards:         strconv.Itoa(shards),
		meta.KeyDefaultReplication: strconv.Itoa(len(s.replication.Roster().Nodes())),
		meta.KeyListeners:          strings.Join(listening, ","),
		meta.KeyLogDirs:            c.Data,
		meta.KeyNodeID:             strconv.Itoa(int(c.Node)),
	}
	if len(advertised) > 0 {
		configs[meta.KeyAdvertisedListeners] = strings.Join(advertised, ",")
	}
	for name, value := range c.BrokerConfigs {
		if _, ok := configs[name]; !ok {
			configs[name] = value
		}
	}
	return configs
}
