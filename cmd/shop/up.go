package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/order"
	"github.com/stela-db/stela/services/shop/payment"
)

const (
	// logTimeout is how long the start waits for the log.
	logTimeout = 30 * time.Second
	// pingInterval is the time between attempts to reach the log.
	pingInterval = 250 * time.Millisecond
)

type up struct {
	*globalFlags

	roles    []string
	hosts    []string
	prices   map[string]string
	stock    map[string]int64
	currency string
	limit    string
	logLevel string
	logForm  string
	provider bool
	insecure bool
	calls    int
	timeout  time.Duration
	delay    time.Duration
}

func newUp(g *globalFlags) *cobra.Command {
	u := &up{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Run the services",
		Long: `Run the services in the foreground until Ctrl-C:
` + strings.Join(shop.Roles(), ", ") + `.
By default all services run in one process; use --role to run only some of them.
The gateway listens on --gateway, and the other services use the ports after it,
in the order above. Each service with a database has a directory under --data.

All services on the same log share one payment provider, so services that start
later use the one that is already running.

--price and --stock replace the price list and the opening stock of the demo shop.`,
		Example: `  shop up
  shop up --brokers 127.0.0.1:9092,127.0.0.1:9093 --http 127.0.0.1:9644,127.0.0.1:9645
  shop up --role payment --data /var/lib/shop
  shop up --price TEA=4.50 --stock TEA=100`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return u.run(cmd.Context()) },
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&u.roles, "role", nil, "`services` to run, comma separated (default all)")
	flags.StringSliceVar(&u.hosts, "allowed-hosts", nil, "further host `names` that HTTP requests may have in Host and Origin, such as a proxy's")
	flags.BoolVar(&u.insecure, "insecure", false, "let other machines connect without TLS or authentication")
	flags.StringVar(&u.currency, "currency", event.DefaultCurrency, "currency `code` of the price list")
	flags.StringToStringVar(&u.prices, "price", nil, "a price as `SKU=AMOUNT`, such as TEA=4.50")
	flags.StringToInt64Var(&u.stock, "stock", nil, "opening stock as `SKU=PIECES`, received at the first start")
	flags.StringVar(&u.limit, "payment-limit", "", "`amount` above which the payment provider declines (default none)")
	flags.IntVar(&u.calls, "payment-calls", payment.DefaultCalls, "`number` of calls to the provider that this payment instance may have in flight")
	flags.DurationVar(&u.timeout, "payment-timeout", order.DefaultPaymentTimeout, "`time` after which an unpaid order is cancelled")
	flags.DurationVar(&u.delay, "psp-delay", 0, "`time` that the payment provider takes for each charge and refund")
	flags.BoolVar(&u.provider, "new-payment-provider", false, "start a new payment provider even though the registered one is not responding; its last charges may be repeated")
	flags.StringVar(&u.logLevel, "log-level", "info", "debug, info, warn or error")
	flags.StringVar(&u.logForm, "log-format", "text", "text or json")
	command.MarkConfirmations(cmd, "new-payment-provider")
	return cmd
}

func (u *up) run(ctx context.Context) error {
	config, err := u.servicesConfig()
	if err != nil {
		return err
	}
	if err := u.waitForLog(ctx, config.Client); err != nil {
		return err
	}
	roles := config.Roles
	if len(roles) == 0 {
		roles = shop.Roles()
	}
	for _, role := range roles {
		address, err := shop.AddressOf(u.Gateway, role)
		if err != nil {
			continue // The role's port would be above 65535, which Run reports.
		}
		scheme := "http"
		if config.Certs != "" {
			scheme = "https"
		}
		fmt.Fprintf(u.Out, "%-12s  %s://%s\n", role, scheme, address)
	}
	return shop.Run(ctx, config)
}

// servicesConfig returns the configuration according to the flags.
func (u *up) servicesConfig() (shop.Config, error) {
	config := u.config()
	logger, err := command.NewLogger(u.Err, u.logLevel, u.logForm)
	if err != nil {
		return config, err
	}
	config.Logger, config.Roles, config.Currency, config.Opening = logger, u.roles, u.currency, u.stock
	config.NewProvider, config.AllowedHosts, config.Insecure = u.provider, u.hosts, u.insecure
	config.PaymentCalls, config.PSPDelay, config.PaymentTimeout = u.calls, u.delay, u.timeout
	switch {
	case u.calls < 1:
		return config, command.Usagef("--payment-calls is %d; use 1 or more", u.calls)
	case u.timeout <= 0:
		return config, command.Usagef("--payment-timeout is %v; use a time above 0, such as 15m", u.timeout)
	case u.delay < 0:
		return config, command.Usagef("--psp-delay is %v; use 0 or more", u.delay)
	}
	config.Fatal = func(err error) {
		os.Exit(report(u.Err, nil, command.WithHint(err, "restart the service: missing state is rebuilt from the log")))
	}
	if err := config.Validate(); err != nil {
		return config, command.Usage(err)
	}
	amount := func(flag, text string) (int64, error) {
		minor, err := event.ParseAmount(text, u.currency)
		if err != nil {
			return 0, command.Usagef("--%s %q: %v", flag, text, err)
		}
		return minor, nil
	}
	if u.limit != "" {
		if config.PSPLimitMinor, err = amount("payment-limit", u.limit); err != nil {
			return config, err
		}
	}
	if len(u.prices) > 0 {
		config.Prices = map[string]int64{}
	}
	for sku, price := range u.prices {
		if config.Prices[sku], err = amount("price", price); err != nil {
			return config, err
		}
	}
	for sku, parts := range u.stock {
		if parts < 1 {
			return config, command.Usagef("--stock %s=%d: expected one piece or more", sku, parts)
		}
	}
	return config, nil
}

// waitForLog waits until a broker responds, so that the services and the log can be started together.
func (u *up) waitForLog(ctx context.Context, config client.Config) error {
	log, err := client.New(config)
	if err != nil {
		return command.Usage(err)
	}
	defer log.Close()
	err = retryPing(ctx, log.Ping, func() {
		fmt.Fprintf(u.Err, "waiting up to %v for the log at %s\n", logTimeout, strings.Join(u.Brokers, ","))
	})
	if err != nil {
		return err
	}
	if err := log.CheckCluster(ctx); errors.Is(err, client.ErrOtherCluster) { // The services retry after other errors.
		return err
	}
	return nil
}

// retryPing calls ping until it succeeds. It calls onWait after the first failure, and returns an error after
// logTimeout, when the address is probably wrong.
func retryPing(ctx context.Context, ping func(context.Context) error, onWait func()) error {
	waiting, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	ticker := time.NewTicker(pingInterval)
	defer ticker.Stop()
	var cause error
	for attempt := 1; ; attempt++ {
		err := ping(waiting)
		if err == nil || ctx.Err() != nil {
			return nil
		}
		if cause == nil || !command.IsTimeout(err) { // The deadline cuts off the last attempt, which would hide the cause.
			cause = err
		}
		if attempt == 1 {
			onWait()
		}
		select {
		case <-waiting.Done():
			if ctx.Err() != nil {
				return nil
			}
			if errors.As(cause, new(*kgo.ErrFirstReadEOF)) {
				return command.WithHint(cause, "if the log is secured, name its certificates with --certs, and log in with its client.pem or --user")
			}
			return command.WithHint(cause, "start the log with 'stela serve' or name its addresses with --brokers and --http")
		case <-ticker.C:
		}
	}
}
