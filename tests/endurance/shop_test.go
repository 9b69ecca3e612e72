package endurance

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

func (s *site) startShop() workload {
	customers := &testshop.Customers{Security: s.config.Security}
	var flags [2][]string
	for i := range flags {
		name, gateway := fmt.Sprint("shop-", i+1), s.address(len(shop.Roles()))
		flags[i] = s.serviceFlags("--gateway", gateway, "--data", path(name))
		p := s.newProgram(name, filepath.Join(s.previous, "shop"), append(append([]string{"up"}, testshop.Catalogue()...), flags[i]...)...)
		p.spared, p.Env = i == 0, append(p.Env, smallCaches)
		s.startClient(p)
		s.awaitReady(gateway + "/readyz")
		customers.Gateways = append(customers.Gateways, gateway)
		s.discardStates = append(s.discardStates, func() {
			for _, role := range []string{"order", "payment", "inventory", "shipping", "query"} {
				s.check(os.RemoveAll(path(name, role)))
			}
		})
	}
	customers.CancelAt = customers.Gateways
	return workload{
		load: s.every(time.Second, new(int), customers.PlaceOne),
		audit: func() {
			s.logf("shop: %d orders: %v", customers.Accepted(), customers.AwaitEnd(s.t, flags[0]...).Outcomes)
			for i, gateway := range customers.Gateways {
				s.awaitReady(gateway + "/readyz")
				s.run(testprogram.Path("shop"), append([]string{"rebuild", "--all", "--verify"}, flags[i]...)...)
			}
		},
	}
}
