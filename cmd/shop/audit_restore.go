package main

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/audit"
)

// restoresOf returns the restores that a stopped node's data has gone through.
func restoresOf(d *disk) (restores []client.Restore) {
	for _, r := range d.reader.Restores() {
		restores = append(restores, client.Restore(r))
	}
	return restores
}

// askRestores gives up in time, because the audit needs the nodes' HTTP API for nothing else.
func askRestores(ctx context.Context, log *client.Client) ([]client.Restore, error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	return log.Restores(ctx)
}

// restoreTables lists the restores, all lost payments that need an action, and the first of the others.
func restoreTables(report *audit.Report) (restores, payments *command.Table) {
	restores = &command.Table{Header: []string{"RESTORE POINT", "LOST TIME"}}
	for _, r := range report.Restores {
		restores.Add(backup.FormatTime(r.Point), r.At.Sub(r.Point).Round(time.Second))
	}
	payments = &command.Table{Header: []string{"AFTER THE POINT", "CHARGED", "REFUNDED", "ACTION", "DETAIL"}}
	settled := 0
	for _, p := range report.AfterRestorePoint {
		if p.Action == audit.NoAction {
			if settled++; settled > maxNotes {
				continue
			}
		}
		payments.Add(p.Order, event.FormatMinor(p.ChargedMinor, p.Currency), event.FormatMinor(p.RefundedMinor, p.Currency), p.Action, p.Detail)
	}
	if settled > maxNotes {
		payments.Add("", "", "", audit.NoAction, fmt.Sprintf("%d more, which '-o json' lists", settled-maxNotes))
	}
	return restores, payments
}
