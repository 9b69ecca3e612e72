// Package shop runs the order services: one, some or all of them in one process.
//
// It has the roles, their addresses, directories and default configuration, and connects each to the log and to the services that it
// calls. What a role does is in the package of its name; services/framework runs the event-sourced ones.
//
//	gateway       +0  HTTP API for customers       no state
//	order         +1  owns order-events
//	payment       +2  owns payment-events          calls psp
//	inventory     +3  owns inventory-events
//	shipping      +4  owns shipping-events
//	query         +5  read model
//	psp           +6  payment provider (a test double)
//	notification  +7  owns order-notifications     calls mail
//	mail          +8  mail server (a test double)  no state
//
// +N is the port, relative to that of the gateway. Each role with a state has its own directory below Config.Data. Roles share state only
// through the log and HTTP, so each of them can run in a process of its own.
//
// This package is part of Stela's implementation, and its API may change in any release.
package shop

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/tracing"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/internal/feed"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/inventory"
	"github.com/stela-db/stela/services/shop/notification"
	"github.com/stela-db/stela/services/shop/order"
	"github.com/stela-db/stela/services/shop/payment"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/services/shop/query"
	"github.com/stela-db/stela/services/shop/shipping"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// DefaultAddress is the default address of the gateway.
const DefaultAddress = roles.DefaultAddress

// DefaultData is the default directory of the services' data.
const DefaultData = roles.DefaultData

// Roles returns all roles, in the order of their ports.
func Roles() []string { return roles.All() }

// CoreRoles returns the roles that orders need: all but notification and mail.
func CoreRoles() []string { return roles.Core() }

// Stateful returns those of CoreRoles whose state is folded from the log and can be rebuilt. The state of notification
// can be rebuilt too, but a shop may run without that role.
func Stateful() []string {
	return []string{event.Order, event.Payment, event.Inventory, event.Shipping, event.Query}
}

// Config configures the services. The zero value runs all roles, and uses a log on this machine, with a price list and
// stock for trying things out.
type Config struct {
	// Client configures the connections to the log. Its Dial and Security are also used between the roles. With Security, the log's ACLs
	// decide what callers of the roles may do. Without a TracerProvider, each role has one as the OTEL_* variables say.
	Client client.Config
	// Certs is a folder with certificates for the roles' own listeners, see client.ReadCertificates; "": they do not speak TLS.
	Certs string
	// Insecure lets other machines reach the roles although they do not require TLS and a login. A Listen of
	// your own has the same effect.
	Insecure bool
	// Data has a subdirectory for each role. Default: DefaultData.
	Data string
	// FS is the file system of Data. Default: the operating system's.
	FS state.FS
	// Address is the gateway's address; the other roles use the following ports. Default: DefaultAddress.
	Address string
	// AllowedHosts are further host names under which HTTP clients reach the roles, and whose web
	// pages may send requests. Without a required login, a loopback listener rejects other names.
	AllowedHosts []string
	// Roles are the roles to run. Default: all, or CoreRoles if the ports of the others cannot be used.
	Roles []string
	// Currency of the price list. Default: EUR.
	Currency string
	// Prices is the price list, in minor units. Default: DefaultPrices.
	Prices map[string]int64
	// Opening is the stock that is received at the first start. Default: DefaultOpening.
	Opening map[string]int64
	// PSPLimitMinor is the amount above which the payment provider declines; 0: no limit.
	PSPLimitMinor int64
	// PSPDelay is the time that the payment provider takes for a charge or a void.
	PSPDelay time.Duration
	// PaymentCalls limits the calls to the provider that one payment instance has in flight.
	// Default: payment.DefaultCalls.
	PaymentCalls int
	// PaymentTimeout is the time after which an unpaid order is cancelled. Default: 15 minutes.
	PaymentTimeout time.Duration
	// NewProvider starts the payment provider with its own ledger although the log has another one that does not
	// respond. Charges of that one that are not in the log may be repeated.
	NewProvider bool
	// Listen opens the roles' listeners. Default: TCP.
	Listen func(address string) (net.Listener, error)
	// Now is the clock. Default: time.Now.
	Now func() time.Time
	// Logger defaults to no logging.
	Logger *slog.Logger
	// Fatal is called when a role's database cannot be written; the process should end.
	Fatal func(error)

	otherProvider bool      // another process runs the payment provider of the log
	guard         web.Guard // of all roles
}

// DefaultPrices returns a small price list, in cents.
func DefaultPrices() map[string]int64 { return event.DefaultPrices() }

// DefaultOpening returns a large stock of everything in DefaultPrices.
func DefaultOpening() map[string]int64 { return event.DefaultOpening() }

func (c Config) withDefaults() Config {
	if c.Data == "" {
		c.Data = DefaultData
	}
	if c.FS == nil {
		c.FS = state.OSFS()
	}
	if c.Address == "" {
		c.Address = DefaultAddress
	}
	if len(c.Roles) == 0 {
		c.Roles = Roles()
	}
	if c.Currency == "" {
		c.Currency = event.DefaultCurrency
	}
	if c.Prices == nil {
		c.Prices = DefaultPrices()
	}
	if c.Opening == nil {
		c.Opening = DefaultOpening()
	}
	if c.PaymentCalls == 0 {
		c.PaymentCalls = payment.DefaultCalls
	}
	if c.PaymentTimeout == 0 {
		c.PaymentTimeout = order.DefaultPaymentTimeout
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// Validate reports the first setting that cannot work.
func (c Config) Validate() error {
	c = c.withDefaults()
	if err := c.Client.Validate(); err != nil {
		return err
	}
	if err := httpserver.CheckAllowedHosts(c.AllowedHosts); err != nil {
		return err
	}
	for _, role := range c.Roles {
		if !slices.Contains(Roles(), role) {
			return fmt.Errorf("there is no role %q; roles are %v", role, Roles())
		}
	}
	if c.PaymentTimeout < 0 || c.PaymentCalls < 0 || c.PSPDelay < 0 {
		return errors.New("PaymentTimeout, PaymentCalls and PSPDelay must not be negative")
	}
	if !event.IsCurrency(c.Currency) {
		return fmt.Errorf("currency %q: expected three capital letters", c.Currency)
	}
	_, err := AddressOf(c.Address, event.Gateway)
	return err
}

// AddressOf returns a role's address, given that of the gateway.
func AddressOf(gatewayAddress, role string) (string, error) {
	return roles.AddressOf(gatewayAddress, role)
}

// StateOf returns the configuration of a role's database.
func (c Config) StateOf(role string) state.Config {
	c = c.withDefaults()
	return state.Config{FS: c.FS, Dir: c.FS.PathJoin(c.Data, role), Logger: c.Logger, Fatal: c.Fatal}
}

// Topics returns the topics to create: event stores without retention.
func Topics() []client.Topic { return roles.Topics() }

// Definition returns the definition of a stateful role.
func (c Config) Definition(role string) (framework.Definition, error) {
	c = c.withDefaults()
	switch role {
	case event.Order:
		return order.New(order.Catalogue{Currency: c.Currency, Prices: c.Prices}, c.PaymentTimeout).Definition(), nil
	case event.Payment:
		return payment.New(payment.Remote(c.findProvider(nil)), c.PaymentCalls).Definition(), nil
	case event.Inventory:
		return inventory.New(inventory.DefaultRules()).Definition(), nil
	case event.Shipping:
		return shipping.New().Definition(), nil
	case event.Query:
		return query.Definition(), nil
	case event.Notification:
		return notification.Definition(nil, nil), nil
	}
	return framework.Definition{}, fmt.Errorf("%q has no state; services with state are %v", role, Stateful())
}

// Run runs the roles until ctx ends, and then returns nil. If one of them fails, it stops the others and returns the
// error. A failure of notification stops no role that orders need.
func Run(ctx context.Context, config Config) error {
	onDisk, allRoles := config.FS == nil, len(config.Roles) == 0
	config = config.withDefaults()
	if err := config.Validate(); err != nil {
		return err
	}
	if !config.Insecure && config.Listen == nil {
		err := gatekeeper.CheckExposure(ctx, config.Client, config.Address, config.Certs != "")
		if errors.Is(err, gatekeeper.ErrExposed) {
			return fmt.Errorf("%w; use --certs and a login on a secured cluster, or add --insecure (Config.Insecure) to let everybody do everything", err)
		} else if err != nil || ctx.Err() != nil {
			return err
		}
	}
	if onDisk {
		private.CheckDataDirectory(config.Data, config.Logger)
	}
	config.guard = gatekeeper.New(config.Client, roles.Permissions, config.Logger)
	config, closeAll, err := config.listenAll(allRoles)
	if err != nil {
		return err
	}
	defer closeAll()
	if config, err = config.startOrProxyProvider(ctx); err != nil {
		return err
	}
	if len(config.Roles) > 1 {
		ctx = feed.Share(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		wait sync.WaitGroup
		mu   sync.Mutex // guards errs
		errs []error
	)
	for _, role := range config.Roles {
		wait.Go(func() {
			err := config.run(ctx, role)
			if err != nil && role == event.Notification && slices.ContainsFunc(config.Roles, isCore) {
				config.Logger.Error("notification has stopped, so no confirmations are sent from here", "error", err)
				return
			}
			if err != nil {
				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
			}
			cancel() // stops all: a shop without one of its roles would only seem to work
		})
	}
	wait.Wait()
	return errors.Join(errs...)
}

func isCore(role string) bool { return slices.Contains(CoreRoles(), role) }

// listenAll opens the listeners of all roles. This happens first, so that a shop whose ports are in use changes nothing
// that others see. With mayOmit, it leaves out the optional roles if one of them has no port, since
// no order depends on them.
func (c Config) listenAll(mayOmit bool) (_ Config, closeAll func(), err error) {
	listen := c.Listen
	if listen == nil {
		listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	if c.Certs != "" {
		own, err := certs.OpenService(c.Certs, c.Logger)
		if err != nil {
			return c, nil, err
		}
		plain, config := listen, own.Server(tls.VerifyClientCertIfGiven)
		listen = func(address string) (net.Listener, error) {
			listener, err := plain(address)
			if err != nil {
				return nil, err
			}
			return network.ListenTLS(listener, config, false), nil
		}
	}
	open := map[string]net.Listener{}
	closeAll = func() {
		for _, listener := range open {
			_ = listener.Close() // most are closed by their server
		}
	}
	for _, role := range c.Roles {
		address, err := AddressOf(c.Address, role)
		if err == nil && open[address] == nil {
			open[address], err = listen(address)
		}
		if err != nil {
			delete(open, address)
			if mayOmit && slices.Contains(roles.Optional(), role) {
				c.Logger.Warn("notification and mail do not run, so no confirmations are sent from here", "error", err)
				for _, omitted := range roles.Optional() {
					if address, _ := AddressOf(c.Address, omitted); open[address] != nil {
						_ = open[address].Close() // Its callers would wait for a response.
					}
				}
				c.Roles = CoreRoles()
				break
			}
			closeAll()
			return c, nil, fmt.Errorf("%s: listen on %s: %w", role, address, err)
		}
	}
	c.Listen = func(address string) (net.Listener, error) { return open[address], nil }
	return c, closeAll, nil
}

// run runs one role.
func (c Config) run(ctx context.Context, role string) error {
	address, err := AddressOf(c.Address, role)
	if err != nil {
		return err
	}
	logger := c.Logger.With("role", role)
	if c.Client.TracerProvider == nil {
		var stop func()
		if c.Client.TracerProvider, stop, err = tracing.FromEnv(ctx, role, logger); err != nil {
			logger.Warn("tracing is off", "error", err)
		}
		defer stop()
	}
	if role == psp.Name && !c.otherProvider {
		return psp.New(psp.Config{
			State: c.StateOf(role), Address: address, AllowedHosts: c.AllowedHosts, Listen: c.Listen,
			Rules: psp.Rules{LimitMinor: c.PSPLimitMinor, Delay: c.PSPDelay}, Guard: c.guard, Logger: logger,
			TracerProvider: c.Client.TracerProvider,
		}).Run(ctx)
	}
	clientConfig := c.Client
	clientConfig.ClientID, clientConfig.Logger = "shop-"+role, logger
	log, err := client.New(clientConfig)
	if err != nil {
		return fmt.Errorf("%s: %w", role, err)
	}
	defer log.Close()
	switch role {
	case psp.Name:
		return c.runProxy(ctx, log, address, logger)
	case event.Notification:
		return c.runNotification(ctx, log, address, logger)
	case event.Mail:
		return c.runMail(ctx, log, address, logger)
	case event.Gateway:
		g, err := c.newGateway(log, address, logger)
		if err != nil {
			return err
		}
		return g.Run(ctx)
	}
	service, err := c.newService(role, log, address, logger)
	if err != nil {
		return err
	}
	return service.Run(ctx)
}

// newService returns the service of a stateful role.
func (c Config) newService(role string, log *client.Client, address string, logger *slog.Logger) (*framework.Service, error) {
	definition, err := c.Definition(role)
	if err != nil {
		return nil, err
	}
	if role == event.Payment {
		definition = payment.New(payment.Remote(c.findProvider(log)), c.PaymentCalls).Definition()
	}
	run := framework.Config{
		Client: log, Topics: Topics(), State: c.StateOf(role), Address: address, AllowedHosts: c.AllowedHosts,
		Listen: c.Listen, Guard: c.guard, Now: c.Now, Logger: logger,
	}
	warehouses := inventory.New(inventory.DefaultRules())
	if role == event.Inventory {
		if run.First, err = warehouses.Opening(c.Opening); err != nil {
			return nil, err
		}
	}
	service := framework.New(definition, run)
	switch role {
	case event.Inventory:
		warehouses.Serve(service)
	case event.Query:
		query.Serve(service, c.Now)
	}
	return service, nil
}

func (c Config) newGateway(log *client.Client, address string, logger *slog.Logger) (*gateway.Gateway, error) {
	var others []gateway.Service
	for _, role := range Roles()[1:] {
		optional := slices.Contains(roles.Optional(), role)
		if roleAddress, err := AddressOf(c.Address, role); err == nil {
			others = append(others, gateway.Service{Name: role, Address: roleAddress, Optional: optional})
		} else if !optional {
			return nil, err
		}
	}
	return gateway.New(gateway.Config{
		Local:  slices.DeleteFunc(Stateful(), func(role string) bool { return !slices.Contains(c.Roles, role) }),
		Client: log, Topics: Topics(), Services: others, Currency: c.Currency, AllowedHosts: c.AllowedHosts,
		Address: address, Listen: c.Listen, Dial: c.Client.Dial, Security: c.Client.Security, Guard: c.guard, Now: c.Now, Logger: logger,
	})
}
