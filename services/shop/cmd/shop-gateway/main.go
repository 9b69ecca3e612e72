// Command shop-gateway runs one instance of the shop's public HTTP API.
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/internal/roles"
)

type settings struct {
	currency string
	services []gateway.Service
}

func main() {
	var s settings
	roles.Main(event.Gateway, s.flags, s.serve, nil)
}

func (s *settings) flags(flags *flag.FlagSet) (check func() error) {
	roles.CurrencyFlag(flags, &s.currency)
	flags.Func("services", "instances as `NAME=HOST:PORT`, comma separated; a name may repeat (default the ports after --listen)", s.addServices)
	return func() error {
		for _, name := range roles.All()[1:] {
			if slices.ContainsFunc(s.services, func(named gateway.Service) bool { return named.Name == name }) {
				continue
			}
			if address, err := roles.AddressOf(flags.Lookup("listen").Value.String(), name); err == nil {
				s.add(name, address)
			} else if slices.Contains(roles.Core(), name) {
				return err
			}
		}
		return nil
	}
}

func (s *settings) addServices(list string) error {
	others := roles.All()[1:]
	for pair := range strings.SplitSeq(list, ",") {
		name, address, _ := strings.Cut(pair, "=")
		_, port, _ := net.SplitHostPort(address)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || !slices.Contains(others, name) {
			return fmt.Errorf("expected NAME=HOST:PORT, where NAME is one of %s", strings.Join(others, ", "))
		}
		s.add(name, address)
	}
	return nil
}

func (s *settings) add(name, address string) {
	s.services = append(s.services, gateway.Service{Name: name, Address: address, Optional: slices.Contains(roles.Optional(), name)})
}

func (s *settings) serve(ctx context.Context, host framework.Host) error {
	g, err := gateway.New(gateway.Config{
		Client: host.Client, Topics: host.Topics, Services: s.services, Currency: s.currency,
		Address: host.Address, AllowedHosts: host.AllowedHosts, Listen: host.Listen,
		Security: host.Cluster.Security, Guard: host.Guard, Logger: host.Logger,
	})
	if err != nil {
		return err
	}
	return g.Run(ctx)
}
