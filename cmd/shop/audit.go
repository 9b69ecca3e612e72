package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/audit"
)

// maxNotes bounds the table's rows for orders in flight and for erased streams.
const maxNotes = 10

type auditCommand struct {
	*globalFlags
	offlineFlags

	ledger     string
	provider   string
	stuckAfter time.Duration
	orders     bool
}

func newAudit(g *globalFlags) *cobra.Command {
	a := &auditCommand{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Check money, stock and every order against the log and the ledger",
		Long: `Check the shop's invariants against the log and the payment provider's ledger:
money and stock add up, every accepted order ends, causes exist, streams are
legal and event ids are unique. The audit reads no service's database. It names
each offending stream, and exits with status 1 if there is one.

The shop may be busy. An unfinished order is listed as in flight, and fails the
audit once it has waited --stuck-after for one step.

If the cluster was restored from a backup, the provider's charges and refunds
between the backup's point and the restore are no violations. The audit lists
them with what to do about each.

--from-disk reads the segment files of a stopped node, and the ledger under
--data if the provider is stopped too. Waits then end at the newest event.

` + fromBackupHelp,
		Example: `  shop audit
  shop audit --stuck-after 0s --orders -o json
  shop audit --from-disk ./stela-data --ledger ./shop-data/psp
  shop audit --from-backup s3://backups/stela`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.run(cmd.Context()) },
	}
	a.declare(cmd)
	flags := cmd.Flags()
	flags.StringVar(&a.ledger, "ledger", "", "`directory` of a payment provider that is not running")
	flags.StringVar(&a.provider, "provider", "", "`address` of the payment provider (default: as registered in the log)")
	flags.DurationVar(&a.stuckAfter, "stuck-after", time.Minute, "`time` that an order may wait for one step; with 0s, every order must have ended")
	flags.BoolVar(&a.orders, "orders", false, "also list every order with its outcome")
	return cmd
}

func (a *auditCommand) checkFlags() (err error) {
	switch {
	case a.stuckAfter < 0:
		return command.Usagef("--stuck-after is %v; use 0s or more", a.stuckAfter)
	case a.ledger != "" && a.provider != "":
		return command.Usagef("--ledger and --provider both name the ledger; give one of them")
	case a.provider != "":
		a.provider, err = a.HTTPAddress("provider", a.provider)
	}
	return err
}

func (a *auditCommand) run(ctx context.Context) error {
	if err := a.checkFlags(); err != nil {
		return err
	}
	report, err := a.audit(ctx)
	if err != nil {
		return err
	}
	if !a.orders {
		report.Orders = nil
	}
	if err := a.print(report, auditTables(report)...); err != nil || report.Passed {
		return err
	}
	err = fmt.Errorf("the audit failed (violations: %d)", len(report.Violations))
	if a.fromDisk != "" {
		return command.WithHint(err, "if this node stopped before the shop did, it lacks events: audit another node's directory")
	}
	return command.WithHint(err, "'shop history ORDER' shows an order's events, and 'shop status' what holds it up")
}

func (a *auditCommand) audit(ctx context.Context) (*audit.Report, error) {
	start := time.Now()
	request := audit.Request{StuckAfter: a.stuckAfter}
	var unknownRestores error
	if a.isOffline() {
		disk, err := a.openOffline(ctx, a.terminal)
		if err != nil {
			return nil, err
		}
		defer disk.close()
		request.Log, request.Restores = disk, restoresOf(disk)
	} else {
		log, err := client.New(a.config().Client)
		if err != nil {
			return nil, command.Usage(err)
		}
		defer log.Close()
		request.Log, request.Now = log, start
		request.Restores, unknownRestores = askRestores(ctx, log)
	}
	request.Ledger = func(ctx context.Context) (audit.Ledger, error) { return a.readLedger(ctx, request.Log) }
	if a.fromBackup != "" { // The shop may still be running, so a backup lacks everything up to the ledger's end.
		ledger, err := request.Ledger(ctx)
		request.Ledger = func(context.Context) (audit.Ledger, error) { return ledger, err }
		request.Restores[len(request.Restores)-1].At = time.Now().UTC()
	}
	line := &progressLine{w: a.Err, role: "audit", inPlace: command.IsScreen(a.Err), last: start}
	defer line.clear()
	request.Progress = func(p client.Progress) {
		var progress framework.RebuildReport
		progress.Update(p, time.Since(start))
		line.show(progress)
	}
	report, err := audit.Run(ctx, request)
	if err == nil && !report.Passed && unknownRestores != nil {
		line.clear()
		fmt.Fprintf(a.Err, "warning: %v; if it was restored from a backup, name its nodes with --http\n", unknownRestores)
	}
	return report, err
}

// auditTables returns the tables that have rows, with the verdict last.
func auditTables(report *audit.Report) []*command.Table {
	orders := &command.Table{Header: []string{"ORDER", "OUTCOME"}}
	for _, id := range slices.Sorted(maps.Keys(report.Orders)) {
		orders.Add(id, report.Orders[id])
	}
	outcomes := &command.Table{Header: []string{"OUTCOME", "ORDERS"}}
	for _, outcome := range slices.Sorted(maps.Keys(report.Outcomes)) {
		outcomes.Add(outcome, report.Outcomes[outcome])
	}
	money := &command.Table{Header: []string{"CHARGED", "REFUNDED", "SHIPPED"}}
	for _, currency := range slices.Sorted(maps.Keys(report.Money)) {
		m := report.Money[currency]
		money.Add(event.FormatMinor(m.ChargedMinor, currency), event.FormatMinor(m.RefundedMinor, currency), event.FormatMinor(m.ShippedMinor, currency))
	}
	findings := &command.Table{Header: []string{"FINDING", "TOPIC", "STREAM", "DETAIL"}}
	addNotes(findings, audit.Erased, report.Erased)
	addNotes(findings, audit.InFlight, report.InFlight)
	counts := map[audit.Invariant]int{}
	for _, v := range report.Violations {
		findings.Add(v.Invariant, v.Topic, v.Stream, v.Detail)
		counts[v.Invariant]++
	}
	verdict := &command.Table{Header: []string{"INVARIANT", "RESULT"}}
	for _, invariant := range audit.Invariants() {
		switch {
		case counts[invariant] > 0:
			verdict.Add(invariant, fmt.Sprintf("FAILED (%d)", counts[invariant]))
		case invariant == audit.Money && len(report.AfterRestorePoint) > 0:
			verdict.Add(invariant, fmt.Sprintf("ok, %d after the restore point", len(report.AfterRestorePoint)))
		case invariant == audit.Ends && len(report.InFlight) > 0:
			verdict.Add(invariant, fmt.Sprintf("ok, %d in flight", len(report.InFlight)))
		default:
			verdict.Add(invariant, "ok")
		}
	}
	restores, payments := restoreTables(report)
	return slices.DeleteFunc([]*command.Table{orders, outcomes, money, restores, payments, findings, verdict}, func(t *command.Table) bool { return len(t.Rows) == 0 })
}

func addNotes(t *command.Table, kind audit.Outcome, notes []audit.Finding) {
	for _, note := range notes[:min(len(notes), maxNotes)] {
		t.Add(kind, note.Topic, note.Stream, note.Detail)
	}
	if len(notes) > maxNotes {
		t.Add(kind, "", "", fmt.Sprintf("%d more, which '-o json' lists", len(notes)-maxNotes))
	}
}
