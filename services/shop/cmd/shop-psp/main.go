// Command shop-psp runs the test payment provider. A log has only one.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/psp"
)

type settings struct {
	rules   psp.Rules
	replace bool
}

func main() {
	var s settings
	roles.Main(event.PSP, s.flags, s.serve, nil)
}

func (s *settings) flags(flags *flag.FlagSet) (check func() error) {
	var currency string
	roles.CurrencyFlag(flags, &currency)
	limit := flags.String("payment-limit", "", "`amount` above which the provider declines (default none)")
	flags.DurationVar(&s.rules.Delay, "psp-delay", 0, "`time` that each charge and refund takes")
	flags.BoolVar(&s.replace, "new-payment-provider", false, "replace a registered provider that is not responding; its last charges may be repeated")
	return func() (err error) {
		if s.rules.Delay < 0 {
			return fmt.Errorf("--psp-delay is %v; use 0 or more", s.rules.Delay)
		}
		if *limit == "" {
			return nil
		}
		if s.rules.LimitMinor, err = event.ParseAmount(*limit, currency); err != nil {
			return fmt.Errorf("--payment-limit %q: %w", *limit, err)
		}
		return nil
	}
}

func (s *settings) serve(ctx context.Context, host framework.Host) error {
	claim := psp.Claim{Client: host.Cluster, State: host.State, Replace: s.replace, Logger: host.Logger}
	switch other, err := claim.Register(ctx, host.Client, host.Address); {
	case errors.Is(err, psp.ErrOtherProvider):
		return fmt.Errorf("%w; restart that one, or add --new-payment-provider if it is lost", err)
	case err != nil || ctx.Err() != nil:
		return err
	case other != "":
		return fmt.Errorf("%w: it runs at %s; payment instances find it there, so start no second one", psp.ErrOtherProvider, other)
	}
	return psp.New(psp.Config{
		State: host.State, Address: host.Address, AllowedHosts: host.AllowedHosts, Listen: host.Listen,
		Rules: s.rules, Guard: host.Guard, Logger: host.Logger, TracerProvider: host.Cluster.TracerProvider,
	}).Run(ctx)
}
