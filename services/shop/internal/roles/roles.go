// Package roles has what every role of the shop knows about the others: names, ports, topics and
// permissions. It imports none of them, so each role can be built alone.
package roles

import (
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// The defaults for the gateway's address, and for the directory that has one directory per role.
const (
	DefaultAddress = "127.0.0.1:8088"
	DefaultData    = "./shop-data"
)

// All returns all roles, in the order of their ports.
func All() []string { return append(Core(), Optional()...) }

// Optional returns the roles that no order depends on. A shop without them is healthy.
func Optional() []string { return []string{event.Notification, event.Mail} }

// Core returns the roles that orders need.
func Core() []string {
	return []string{event.Gateway, event.Order, event.Payment, event.Inventory, event.Shipping, event.Query, event.PSP}
}

// AddressOf returns a role's address, given that of the gateway.
func AddressOf(gatewayAddress, role string) (string, error) {
	host, port, err := net.SplitHostPort(gatewayAddress)
	if err != nil {
		return "", fmt.Errorf("address %q is not host:port: %w", gatewayAddress, err)
	}
	index := slices.Index(All(), role)
	ports := max(len(Core()), index+1)
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 || int(number)+ports > 1<<16 {
		return "", fmt.Errorf("address %q: expected a port from 1 to %d", gatewayAddress, 1<<16-ports)
	}
	if index < 0 {
		return "", fmt.Errorf("there is no role %q; roles are %v", role, All())
	}
	return net.JoinHostPort(host, strconv.Itoa(int(number)+index)), nil
}

// Topics returns the topics to create: event stores without retention.
func Topics() []client.Topic {
	var topics []client.Topic
	for _, t := range event.Topics() {
		topics = append(topics, client.EventStoreTopic(t.Name, t.Partitions))
	}
	return topics
}
