// Command shop-payment runs one instance of the payment service.
package main

import (
	"context"
	"flag"
	"fmt"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/payment"
	"github.com/stela-db/stela/services/shop/provider"
)

type settings struct {
	calls int
}

func main() {
	var s settings
	roles.Main(event.Payment, s.flags, s.serve, payment.New(payment.Provider{}, payment.DefaultCalls).Definition)
}

func (s *settings) flags(flags *flag.FlagSet) (check func() error) {
	flags.IntVar(&s.calls, "payment-calls", payment.DefaultCalls, "`number` of calls to the provider that this instance may have in flight")
	return func() (err error) {
		if s.calls < 1 {
			return fmt.Errorf("--payment-calls is %d; use 1 or more", s.calls)
		}
		return nil
	}
}

func (s *settings) serve(ctx context.Context, host framework.Host) error {
	remote := payment.Remote(provider.NewFinder(host.Client, host.Cluster, "", host.Logger))
	return framework.New(payment.New(remote, s.calls).Definition(), host.Config).Run(ctx)
}
