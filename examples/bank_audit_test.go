package examples_test

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// endings has every valid history of a transfer.
var endings = map[string]string{
	"requested ended":                        "no funds",
	"requested held approved ended":          "done",
	"requested held reversed ended":          "reversed",
	"requested held flagged reversed ended":  "flagged",
	"requested held approved reversed ended": "no payee",
}

type balance struct{ Balance, Alerts int }

// audit derives each account from the transfers in the log, and compares it with every instance.
// A correct total alone could hide a lost credit behind a repeated one.
func (b *bank) audit(moves []move) {
	want, outcomes := map[string]*balance{}, map[string]int{}
	for n := range bankAccounts + 1 {
		want[fmt.Sprint("a", n)] = &balance{Balance: openingBalance}
	}
	histories := b.awaitHistories(len(moves))
	for n, m := range moves {
		history := histories[fmt.Sprint("t", n)]
		outcomes[endings[history]]++
		switch endings[history] {
		case "":
			b.t.Errorf("transfer t%d has the events: %s", n, history)
		case "done":
			want[m.From].Balance -= m.Amount
			want[m.To].Balance += m.Amount
		case "flagged":
			for id := range map[string]bool{m.From: true, m.To: true} {
				want[id].Alerts++
			}
		}
	}
	delete(want, fmt.Sprint("a", bankAccounts))
	b.t.Logf("%d transfers, %d approvals after the timeout: %v", len(moves), b.late.Load(), outcomes)
	if outcomes["done"] == 0 || outcomes["reversed"] == 0 {
		b.t.Error("the run needs both completed and reversed transfers to prove anything")
	}
	for i, instance := range instancesOf("accounts", b.running()) {
		total := 0
		for id, wanted := range want {
			var got balance
			if b.read(instance, "/accounts/"+id, &got); got != *wanted || got.Balance < 0 {
				b.t.Errorf("account %s is %+v, want %+v", id, got, *wanted)
			}
			total += got.Balance
		}
		if b.t.Logf("instance %d: the total is %d, and was %d", i+1, total, bankAccounts*openingBalance); total != bankAccounts*openingBalance {
			b.t.Error("money is not conserved")
		}
		if *bankProgram == "" {
			b.auditReadModels(instance, want)
		}
	}
	b.auditRebuilds()
	b.checkRunning()
}

// awaitHistories returns the types of each transfer's events, once all transfers have ended and
// all components are idle.
func (b *bank) awaitHistories(transfers int) map[string]string {
	log, err := client.New(b.cluster.ClientConfig())
	if err != nil {
		b.t.Fatal(err)
	}
	defer log.Close()
	histories := map[string]string{}
	b.cluster.Eventually("all transfers end", func(ctx context.Context) error {
		end, err := log.EndOffsets(ctx, "transfers")
		if err != nil {
			return err
		}
		if err := b.checkIdle(ctx); err != nil {
			return err
		}
		clear(histories)
		err = log.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
			if source, _ := r.Header("ce_source"); string(source) == "/stela" {
				return nil
			}
			kind, _ := r.Header("ce_type")
			histories[string(r.Key)] = strings.TrimSpace(histories[string(r.Key)] + " " + string(kind))
			return nil
		}})
		for n := 0; n < transfers && err == nil; n++ {
			if history := histories[fmt.Sprint("t", n)]; !strings.Contains(history, "ended") {
				err = fmt.Errorf("transfer t%d has the events: %s", n, history)
			}
		}
		return err
	})
	b.cluster.Eventually("all instances have the last events", b.checkIdle)
	return histories
}

func (b *bank) checkIdle(ctx context.Context) error {
	b.checkRunning()
	for _, p := range b.running() {
		var status struct {
			framework.Status
			Components []framework.Status
		}
		if _, err := p.web.Do(ctx, web.Call{Path: "/ops/status", Into: &status}); err != nil {
			return err
		}
		if status.Components == nil {
			status.Components = []framework.Status{status.Status}
		}
		for _, s := range status.Components {
			if s.State != "ready" || s.LagEvents != 0 || s.Parked != 0 {
				return fmt.Errorf("%+v", s)
			}
		}
	}
	return nil
}

func (b *bank) read(instance *web.Client, path string, into any) {
	b.cluster.Eventually(path+" responds", func(ctx context.Context) error {
		_, err := instance.Do(ctx, web.Call{Path: path, Into: into})
		return err
	})
}

func (b *bank) auditReadModels(instance *web.Client, want map[string]*balance) {
	var page framework.Page[balance]
	if b.read(instance, "/summaries/by-owner/ann", &page); len(page.Rows) != len(want) {
		b.t.Errorf("the owner has %d accounts, want %d", len(page.Rows), len(want))
	}
	for _, row := range page.Rows {
		var lines []balance
		b.read(instance, "/statements/"+row.ID, &lines)
		if wanted := want[row.ID].Balance; row.State.Balance != wanted || len(lines) == 0 || lines[0].Balance != wanted {
			b.t.Errorf("account %s has the summary %v and the statement %v, want the balance %d", row.ID, row.State, lines, wanted)
		}
	}
}

func (b *bank) auditRebuilds() {
	for _, p := range b.running() {
		rebuild := exec.CommandContext(b.t.Context(), p.config.Path, "rebuild", "--service", p.web.Address())
		rebuild.Env = p.config.Env
		if out, err := rebuild.CombinedOutput(); err != nil {
			b.t.Errorf("rebuild: %v: %s", err, out)
		}
	}
}
