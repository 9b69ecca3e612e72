package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// findProvider is like provider.Registered, but also reads the files of a stopped node.
func findProvider(ctx context.Context, log audit.Log) (registered provider.Registration, err error) {
	if d, ok := log.(*disk); ok && !slices.Contains(d.reader.Topics(), provider.Topic) {
		return registered, nil
	}
	end, err := log.EndOffsets(ctx, provider.Topic)
	if client.IsUnknownTopic(err) {
		return registered, nil
	}
	if err != nil {
		return registered, err
	}
	err = log.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		if kind, _ := r.LastHeader(event.HeaderType); string(kind) != "provider.registered" || r.Erased() {
			return nil
		}
		return json.Unmarshal(r.Value, &registered)
	}})
	return registered, err
}

// checkIdentity rejects another shop's ledger, against which every payment would be a violation.
func checkIdentity(p provider.Registration, where, id string) error {
	if p.ID != "" && id != "" && id != p.ID {
		return fmt.Errorf("%s does not have the ledger that is registered in this log", where)
	}
	return nil
}

// readLedger reads the ledger of the log's provider from where the flags say.
func (a *auditCommand) readLedger(ctx context.Context, log audit.Log) (audit.Ledger, error) {
	registered, err := findProvider(ctx, log)
	if err != nil {
		return nil, err
	}
	ledger := audit.Ledger{}
	add := func(e provider.Entry) {
		ledger[e.Key] = audit.Entry{
			Currency: e.Currency, ChargedMinor: e.AmountMinor, RefundedMinor: e.RefundedMinor,
			ChargedAt: ledgerTime(e.ChargedAtMs), RefundedAt: ledgerTime(e.RefundedAtMs),
		}
	}
	switch {
	case a.ledger != "":
		err = readStoppedProvider(a.ledger, registered, add)
	case a.isOffline() && a.provider == "":
		if err = readStoppedProvider(a.config().StateOf(psp.Name).Dir, registered, add); errors.Is(err, state.ErrInUse) {
			err = a.readRunningProvider(ctx, registered, add)
		}
	default:
		err = a.readRunningProvider(ctx, registered, add)
	}
	if _, responded := errors.AsType[*web.Problem](err); err != nil && !responded {
		err = command.WithHint(err, "name a running payment provider with --provider, or the directory of a stopped one with --ledger")
	}
	return ledger, err
}

func ledgerTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

func readStoppedProvider(dir string, registered provider.Registration, visit func(provider.Entry)) error {
	if err := psp.ReadEntries(dir, visit); err != nil {
		return err
	}
	id, err := state.Identity(state.Config{Dir: dir})
	return cmp.Or(err, checkIdentity(registered, dir, id))
}

func (a *auditCommand) readRunningProvider(ctx context.Context, registered provider.Registration, visit func(provider.Entry)) error {
	besideGateway, err := shop.AddressOf(a.Gateway, psp.Name)
	if err != nil {
		return err
	}
	address := cmp.Or(a.provider, registered.Address, besideGateway)
	calls := provider.NewClient(address, nil, a.security)
	asking, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	status, err := calls.Status(asking)
	if err = cmp.Or(err, checkIdentity(registered, address, status.Ledger)); err != nil {
		return err
	}
	return calls.Entries(ctx, visit)
}
