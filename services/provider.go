package services

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/payment"
	"github.com/stela-db/stela/services/psp"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// A log has one payment provider, because two would charge a customer twice: each knows only its own idempotency keys.
// The provider is registered in a stream of its own.
const (
	providerTopic  = "payment-provider"
	providerStream = "provider"

	providerTimeout = 2 * time.Second
	providerStart   = 10 * time.Second // time for a provider to start serving
	resolveInterval = time.Second
	relayTimeout    = 5 * time.Second
)

// ErrOtherProvider says that a provider must not start because the log has another one.
var ErrOtherProvider = errors.New("this log has another payment provider")

// A registration says where a log's provider runs.
type registration struct {
	ID      string `json:"id"` // identity of its ledger
	Host    string `json:"host"`
	Address string `json:"address"`
}

// loadRegistration returns the newest registration and its version.
func loadRegistration(ctx context.Context, log *client.Client) (registration, client.Expected, error) {
	var last registration
	events, version, err := log.Stream(providerTopic, providerStream).Read(ctx, client.ReadRequest{FromEnd: true, Backward: true})
	if errors.Is(err, client.ErrStreamNotFound) || client.IsUnknownTopic(err) {
		return last, client.ExpectNone, nil
	}
	if err != nil {
		return last, client.ExpectNone, err
	}
	if events = slices.DeleteFunc(events, func(e client.Event) bool { return e.Type == client.TruncatedType }); len(events) == 0 {
		return last, client.Expected(version), nil
	}
	if err := json.Unmarshal(events[0].Data, &last); err != nil {
		return last, client.ExpectNone, fmt.Errorf("decode registration of the payment provider: %w", err)
	}
	return last, client.Expected(version), nil
}

// claimProvider registers this process's provider, whose port is already open, as that of the log. If the log has
// another one that responds, it returns the address of that one instead.
func (c Config) claimProvider(ctx context.Context, log *client.Client, address string) (other string, err error) {
	topic := client.EventStoreTopic(providerTopic, 1)
	if err := framework.EnsureTopics(ctx, log, []client.Topic{topic}, c.Logger); err != nil {
		return "", err
	}
	own := registration{Address: address}
	if own.ID, err = state.Identity(c.StateOf(psp.Name)); err != nil {
		return "", err
	}
	own.Host, _ = os.Hostname() // the host name is optional
	for start := time.Now(); ctx.Err() == nil; {
		last, version, err := loadRegistration(ctx, log)
		switch {
		case err != nil:
		case last == own:
			return "", nil
		case last.ID == "" && (c.NewProvider || state.Exists(c.FS, c.StateOf(psp.Name).Dir)):
		case last.ID == "":
			var captured bool
			if captured, err = hasPayments(ctx, log, event.PaymentCaptured{}); captured {
				return "", fmt.Errorf("%w: an earlier release started it; first start this one with its data directory", ErrOtherProvider)
			}
		case last.Address == own.Address && last.Host == own.Host: // that one is not running, since this process has its port
			var requested bool
			if !c.NewProvider {
				requested, err = hasPayments(ctx, log, event.PaymentRequested{}, event.PaymentCaptured{})
			}
			if requested {
				return "", fmt.Errorf("%w: it ran here, and %s is not its data directory", ErrOtherProvider, c.StateOf(psp.Name).Dir)
			}
		case c.isServing(ctx, last): // even if this process has a copy of its ledger
			return last.Address, nil
		case last.ID == own.ID: // it has a new address
		case time.Since(start) < providerStart:
			sleep(ctx)
			continue
		case !c.NewProvider:
			return "", fmt.Errorf("%w: last seen at %s on %q, not responding", ErrOtherProvider, last.Address, last.Host)
		}
		if err == nil {
			err = register(ctx, log, own, version)
		}
		if err == nil {
			continue // and check that it is the newest
		}
		if _, isConflict := errors.AsType[*client.ConflictError](err); !isConflict {
			c.Logger.Warn("payment provider cannot be registered yet", "error", err)
			sleep(ctx)
		}
	}
	return "", nil // ctx ended, which the caller knows
}

// errFound stops a replay.
var errFound = errors.New("found")

// hasPayments reports whether the log has an event of one of these types.
func hasPayments(ctx context.Context, log *client.Client, kinds ...event.Event) (bool, error) {
	end, err := log.EndOffsets(ctx, event.PaymentEvents)
	if client.IsUnknownTopic(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	err = log.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		name, _ := r.Header(event.HeaderType)
		if slices.ContainsFunc(kinds, func(kind event.Event) bool { return kind.EventType() == string(name) }) {
			return errFound
		}
		return nil
	}})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

func sleep(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(resolveInterval):
	}
}

func register(ctx context.Context, log *client.Client, own registration, version client.Expected) error {
	data, err := json.Marshal(own)
	if err != nil {
		return fmt.Errorf("encode registration: %w", err)
	}
	_, err = log.Stream(providerTopic, providerStream).Append(ctx, version, client.Event{
		ID: uuid.NewString(), Type: "provider.registered", Source: event.Source(psp.Name), Time: time.Now(), Data: data,
	})
	return err
}

// isServing reports whether the registered provider responds at its address, and not one of another log.
func (c Config) isServing(ctx context.Context, at registration) bool {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	status, err := psp.NewClient(at.Address, c.Client.Dial, c.Client.Security).Status(ctx)
	return err == nil && status.Service == psp.Name && (status.Ledger == "" || status.Ledger == at.ID) // the release with feature level 0 does not report the ledger
}

// startOrProxyProvider decides, before any role runs, whether this process runs the provider or forwards to that of
// another process.
func (c Config) startOrProxyProvider(ctx context.Context) (Config, error) {
	if !slices.Contains(c.Roles, psp.Name) {
		return c, nil
	}
	address, err := AddressOf(c.Address, psp.Name)
	if err != nil {
		return c, err
	}
	log, err := client.New(c.Client)
	if err != nil {
		return c, err
	}
	defer log.Close()
	other, err := c.claimProvider(ctx, log, address)
	if err != nil || other == "" {
		return c, err
	}
	if len(c.Roles) == 1 {
		return c, fmt.Errorf("%w: it runs at %s", ErrOtherProvider, other)
	}
	c.Logger.Info("using the log's payment provider; none started here", "address", other)
	c.otherProvider = true
	return c, nil
}

// runProxy serves the provider's API and forwards all requests to the provider of another process.
func (c Config) runProxy(ctx context.Context, log *client.Client, address string, logger *slog.Logger) error {
	found := c.findProvider(log)
	server := web.NewServer("stela-"+psp.Name, logger)
	server.Protect(c.guard)
	server.AllowHosts(address, c.AllowedHosts)
	forward := func(r *web.Request) error {
		call := web.Call{Method: r.Method(), Path: r.Path()}
		if query := r.RawQuery(); query != "" {
			call.Path += "?" + query
		}
		if body := r.Body(); len(body) > 0 {
			call.Body = body
		}
		callCtx, cancel := context.WithTimeout(r.Context(), relayTimeout)
		defer cancel()
		_, provider, err := found.get(callCtx)
		if err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
		}
		response, err := provider.Do(callCtx, call)
		found.invalidateOnError(err)
		if err != nil && response.Status == 0 {
			return web.NewProblem(http.StatusServiceUnavailable, "payment provider at %s is not responding", provider.Address()).WithRetryAfter(1)
		}
		r.Bytes(response.Status, response.Headers["Content-Type"], response.Body)
		return nil
	}
	for _, route := range psp.New(psp.Config{}).Routes() {
		method, path, _ := strings.Cut(route, " ")
		server.Handle(method, path, forward)
	}
	listen := c.Listen
	if listen == nil {
		listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	listener, err := listen(address)
	if err != nil {
		return fmt.Errorf("%s: listen on %s: %w", psp.Name, address, err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }() // ends with Close below
	<-ctx.Done()
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return errors.Join(server.Close(closing), <-served)
}

// A providerClient calls the provider of a log and follows it to new addresses.
type providerClient struct {
	log      *client.Client // nil: always use the default address
	dial     web.Dial
	security client.Security
	logger   *slog.Logger

	mu          sync.Mutex // guards the fields below
	address     string
	calls       *psp.Client
	raw         *web.Client
	resolved    bool      // the registration has been read
	unreachable bool      // the provider did not respond
	refreshing  bool      // a call is reading the registration again
	lastLookup  time.Time // when the registration was last read
}

// findProvider returns a client of the log's provider; without a log, of the one at the default address.
func (c Config) findProvider(log *client.Client) *providerClient {
	found := &providerClient{log: log, dial: c.Client.Dial, security: c.Client.Security, logger: c.Logger}
	address, err := AddressOf(c.Address, psp.Name)
	if err != nil {
		panic("BUG: " + err.Error()) // Validate has checked it
	}
	found.setAddress(address)
	return found
}

func (p *providerClient) setAddress(address string) {
	p.address, p.calls, p.raw = address, psp.NewClient(address, p.dial, p.security), web.NewClient(address, p.dial, p.security)
}

// get returns the provider's clients. It reads the registration first, and again after the provider did not respond:
// then one call at a time does so, while others use the last known address. An error says that no registration could be
// read yet.
func (p *providerClient) get(ctx context.Context) (*psp.Client, *web.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	resolved := p.resolved
	if p.log == nil || resolved && (!p.unreachable || p.refreshing || time.Since(p.lastLookup) < resolveInterval) {
		return p.calls, p.raw, nil
	}
	if resolved {
		p.refreshing = true
		defer func() { p.refreshing = false }()
		lookupCtx, cancel := context.WithTimeout(ctx, providerTimeout) // leaves time for the call itself
		defer cancel()
		ctx = lookupCtx
	}
	p.mu.Unlock()
	last, _, err := loadRegistration(ctx, p.log)
	p.mu.Lock()
	p.lastLookup = time.Now()
	if err != nil && !p.resolved {
		return nil, nil, fmt.Errorf("read registration of the payment provider: %w", err)
	}
	if err == nil {
		p.resolved, p.unreachable = true, false
	}
	if last.Address != "" && last.Address != p.address {
		p.logger.Info("payment provider found", "address", last.Address)
		p.setAddress(last.Address)
	}
	return p.calls, p.raw, nil
}

// invalidateOnError makes the next call read the registration again if this one got no response.
func (p *providerClient) invalidateOnError(err error) {
	var problem *web.Problem
	if err != nil && !errors.As(err, &problem) {
		p.mu.Lock()
		p.unreachable = true
		p.mu.Unlock()
	}
}

// provider returns the calls to the log's payment provider; without a log, to the one at the default address.
func (c Config) provider(log *client.Client) payment.Provider {
	if _, err := AddressOf(c.Address, psp.Name); err != nil {
		return payment.Provider{}
	}
	found := c.findProvider(log)
	return payment.Provider{
		Charge: func(ctx context.Context, key string, p payment.Request) (payment.Outcome, error) {
			amount, exact := event.ToMinor(p.AmountMinor, p.Currency, p.MinorDigits)
			if !exact { // the currency has no such amount
				return payment.GivenUp{Code: payment.CodeAmount}, nil
			}
			calls, _, err := found.get(ctx)
			if err != nil {
				return nil, err
			}
			entry, err := calls.Charge(ctx, psp.Charge{Key: key, AmountMinor: amount, Currency: p.Currency, Method: p.Method})
			found.invalidateOnError(err)
			if code := declineReason(err); code != "" {
				return payment.GivenUp{Code: code}, nil
			}
			if err != nil {
				return nil, err
			}
			switch {
			case entry.Status == psp.Charged && entry.Currency != "" && entry.Currency != p.Currency:
				return payment.GivenUp{Code: payment.CodeAmount}, nil
			case entry.Status == psp.Charged:
				return payment.Charged{AmountMinor: entry.AmountMinor, Reference: entry.Reference}, nil
			case entry.Status == psp.Voided:
				return payment.Refused{Code: psp.Voided}, nil
			case entry.Status == psp.Declined:
				return payment.GivenUp{Code: entry.Code}, nil
			}
			return nil, fmt.Errorf("charge is %q: %w", entry.Status, framework.ErrUndecided)
		},
		Void: func(ctx context.Context, key string) (payment.Outcome, error) {
			calls, _, err := found.get(ctx)
			if err != nil {
				return nil, err
			}
			entry, err := calls.Void(ctx, key)
			found.invalidateOnError(err)
			if err != nil {
				return nil, err
			}
			if entry.Status != psp.Voided || entry.RefundedMinor < entry.AmountMinor {
				return nil, fmt.Errorf("void is %q, %d of %d refunded: %w", entry.Status, entry.RefundedMinor, entry.AmountMinor, framework.ErrUndecided)
			}
			return payment.Voided{AmountMinor: entry.RefundedMinor, Reference: entry.Reference}, nil
		},
	}
}

// declineReason returns the code of a response that declines this charge permanently, "" for any other. Wrong
// credentials, a wrong address and too many requests do not concern the charge. Nor does a 409: a request with the same
// key is in progress, from another instance or one that timed out here.
func declineReason(err error) string {
	var problem *web.Problem
	if !errors.As(err, &problem) {
		return ""
	}
	switch problem.Status {
	case http.StatusConflict:
		if problem.Type != psp.TypeOtherCharge {
			return ""
		}
	case http.StatusBadRequest, http.StatusPaymentRequired, http.StatusGone, http.StatusUnprocessableEntity:
	default:
		return ""
	}
	return fmt.Sprintf("http_%d", problem.Status)
}
