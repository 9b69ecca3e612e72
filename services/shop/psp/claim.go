package psp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/state"
)

const (
	statusTimeout = 2 * time.Second
	startTimeout  = 10 * time.Second // for another provider to start serving
	claimInterval = time.Second
)

// ErrOtherProvider says that a provider must not start because the log has another one.
var ErrOtherProvider = errors.New("this log has another payment provider")

// A Claim is a provider's request to be the only one of a log.
type Claim struct {
	// Client has the Dial and Security with which to call another provider.
	Client client.Config
	State  state.Config
	// Replace takes the place of a registered provider that does not respond.
	Replace bool
	Logger  *slog.Logger
}

// Register registers this process's provider, whose port is already open, as that of the log. If the log has
// another one that responds, it returns the address of that one instead.
func (c Claim) Register(ctx context.Context, log *client.Client, address string) (other string, err error) {
	topic := client.EventStoreTopic(provider.Topic, 1)
	if err := framework.EnsureTopics(ctx, log, []client.Topic{topic}, c.Logger); err != nil {
		return "", err
	}
	own := provider.Registration{Address: address}
	if own.ID, err = state.Identity(c.State); err != nil {
		return "", err
	}
	own.Host, _ = os.Hostname() // the host name is optional
	for start := time.Now(); ctx.Err() == nil; {
		last, version, err := provider.Registered(ctx, log)
		switch {
		case err != nil:
		case last == own:
			return "", nil
		case last.ID == "" && (c.Replace || state.Exists(c.State.FS, c.State.Dir)):
		case last.ID == "":
			var captured bool
			if captured, err = hasPayments(ctx, log, event.PaymentCaptured{}); captured {
				return "", fmt.Errorf("%w: an earlier release started it; first start this one with its data directory", ErrOtherProvider)
			}
		case last.Address == own.Address && last.Host == own.Host: // that one is not running, since this process has its port
			var requested bool
			if !c.Replace {
				requested, err = hasPayments(ctx, log, event.PaymentRequested{}, event.PaymentCaptured{})
			}
			if requested {
				return "", fmt.Errorf("%w: it ran here, and %s is not its data directory", ErrOtherProvider, c.State.Dir)
			}
		case c.isServing(ctx, last): // even if this process has a copy of its ledger
			return last.Address, nil
		case last.ID == own.ID: // it has a new address
		case time.Since(start) < startTimeout:
			_ = sleep.For(ctx, claimInterval) // The loop checks the context.
			continue
		case !c.Replace:
			return "", fmt.Errorf("%w: last seen at %s on %q, not responding", ErrOtherProvider, last.Address, last.Host)
		}
		if err == nil {
			err = provider.Register(ctx, log, own, version)
		}
		if err == nil {
			continue // and check that it is the newest
		}
		if _, isConflict := errors.AsType[*client.ConflictError](err); !isConflict {
			c.Logger.Warn("payment provider cannot be registered yet", "error", err)
			_ = sleep.For(ctx, claimInterval) // The loop checks the context.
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
		name, _ := r.LastHeader(event.HeaderType)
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

// isServing reports whether the registered provider responds at its address, and not one of another log.
func (c Claim) isServing(ctx context.Context, at provider.Registration) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	status, err := provider.NewClient(at.Address, c.Client.Dial, c.Client.Security).Status(ctx)
	return err == nil && status.Service == Name && status.Ledger == at.ID
}
