package endurance

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	accounts       = 20
	openingBalance = 1_000_000_000
	// With fewer instances, each would hold all partitions of the divided entities.
	bankInstances = 3
)

type bank struct {
	*site

	instances []*web.Client
	transfers int
}

func transfer(n int) (from, to, amount int) { return n % accounts, n / 7 % accounts, 1 + n%1000 }

func (s *site) startBank() workload {
	b, database := &bank{site: s}, testpostgres.Start(s.t)
	s.run("go", "-C", repository+"examples", "build", "-o", path("bank"), "./bank")
	for i := range bankInstances {
		name, address := fmt.Sprint("bank-", i+1), s.address(1)
		p := s.newProgram(name, path("bank"), s.serviceFlags("--listen", address, "--data", path(name))...)
		p.Env, p.spared = append(p.Env, smallCaches, "DATABASE_URL="+database.URL), i == 0
		s.startClient(p)
		b.instances = append(b.instances, web.NewClient(address, nil, s.config.Security))
		s.discardStates = append(s.discardStates, func() {
			s.check(os.RemoveAll(path(name)))
			s.run(filepath.Join(database.Programs, "psql"), database.URL, "-c", "drop schema if exists statements_v1 cascade")
		})
	}
	for n := range accounts {
		s.check(b.command(s.t.Context(), fmt.Sprintf("/accounts/%d/open", n), map[string]any{"owner": "ann", "balance": openingBalance}))
	}
	return workload{audit: b.audit, load: s.every(time.Second, &b.transfers, func(ctx context.Context) error {
		from, to, amount := transfer(b.transfers)
		return b.command(ctx, fmt.Sprintf("/transfers/%d/request", b.transfers), map[string]any{"from": fmt.Sprint(from), "to": fmt.Sprint(to), "amount": amount})
	})}
}

func (b *bank) command(ctx context.Context, resource string, body any) error {
	turn := b.transfers
	return testcluster.Poll(ctx, func(ctx context.Context) error {
		turn++
		_, err := b.instances[turn%bankInstances].Do(ctx, web.Call{Method: http.MethodPost, Path: resource, Headers: map[string]string{"Idempotency-Key": "1"}, Body: body})
		return err
	})
}

// audit derives each balance from the transfers, and compares it with the entity and both read models.
func (b *bank) audit() {
	var changes [accounts]int
	var reversed int
	b.eventually("all transfers end", func(context.Context) error {
		histories := map[string]string{}
		b.replay("transfers", func(r client.Record) error {
			if source, _ := r.Header("ce_source"); string(source) == "/stela" {
				return nil
			}
			kind, _ := r.Header("ce_type")
			histories[string(r.Key)] += " " + string(kind)
			return nil
		})
		changes, reversed = [accounts]int{}, 0
		for n := range b.transfers {
			switch from, to, amount := transfer(n); histories[fmt.Sprint(n)] {
			case " requested held approved ended":
				changes[from] -= amount
				changes[to] += amount
			case " requested held reversed ended": // A fault has outlasted its timeout.
				reversed++
			default:
				return fmt.Errorf("transfer %d has the events%s", n, histories[fmt.Sprint(n)])
			}
		}
		return nil
	})
	b.eventually("the division", b.checkDivision)
	for _, instance := range b.instances {
		for n, change := range changes {
			b.eventually("the balances", func(ctx context.Context) error { return checkBalance(ctx, instance, n, openingBalance+change) })
		}
		b.run(path("bank"), append([]string{"rebuild", "--service", instance.Address()}, login()...)...)
	}
	if b.logf("bank: %d transfers, %d reversed", b.transfers, reversed); reversed > b.transfers/2 {
		b.t.Error("most transfers have timed out")
	}
}

// checkDivision returns nil if each partition of the accounts has an owner, a standby and no third copy.
func (b *bank) checkDivision(ctx context.Context) error {
	var owned, held int
	for _, instance := range b.instances {
		var status framework.Status
		if _, err := instance.Do(ctx, web.Call{Path: "/ops/status?component=accounts", Into: &status}); err != nil {
			return err
		}
		owned, held = owned+status.OwnedPartitions, held+status.HeldPartitions
	}
	if owned == 0 || held != 2*owned {
		return fmt.Errorf("the instances own %d partitions and hold %d", owned, held)
	}
	return nil
}

func checkBalance(ctx context.Context, instance *web.Client, n, want int) (err error) {
	var account, summary struct{ Balance int }
	var lines []struct{ Balance int }
	for component, into := range map[string]any{"accounts": &account, "summaries": &summary, "statements": &lines} {
		_, failure := instance.Do(ctx, web.Call{Path: fmt.Sprintf("/%s/%d", component, n), Into: into})
		err = errors.Join(err, failure)
	}
	if err == nil && (account.Balance != want || summary != account || len(lines) == 0 || lines[0] != account) {
		err = fmt.Errorf("account %d has %v, the summary %v and the statement %v, want %d", n, account, summary, lines, want)
	}
	return err
}
