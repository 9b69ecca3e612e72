package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
	"pgregory.net/rapid"
)

func TestMoneyIsConserved(t *testing.T) {
	frameworktest.Simulate(t, func() frameworktest.System {
		return frameworktest.System{
			Components: []framework.Component{accounts(), transfers(fraudCheck("")), summaries()},
			Given: []frameworktest.Input{
				frameworktest.Command("accounts", "a", "open", opened{Owner: "ann", Balance: 100}),
				frameworktest.Command("accounts", "b", "open", opened{Owner: "bob", Balance: 100}),
			},
			Generate:  randomTransfer,
			Calls:     []frameworktest.Responder{frameworktest.StandIn("transfers", "fraud", randomVerdict)},
			Invariant: checkBalances,
		}
	})
}

func randomTransfer(t *rapid.T) frameworktest.Input {
	account := rapid.SampledFrom([]string{"a", "b", "unknown"})
	return frameworktest.Command("transfers", fmt.Sprint("t", rapid.IntRange(1, 100).Draw(t, "id")), "request",
		Move{From: account.Draw(t, "from"), To: account.Draw(t, "to"), Amount: rapid.IntRange(1, 120).Draw(t, "amount")})
}

func randomVerdict(random *rand.Rand, _ string, _ Move) (honest bool, err error) {
	if random.IntN(5) == 0 {
		return false, errors.New("the fraud check is down")
	}
	return random.IntN(4) > 0, nil
}

func checkBalances(w *frameworktest.World) error {
	total := 0
	for id, account := range frameworktest.States[Account](w, "accounts") {
		summary, _ := frameworktest.State[Summary](w, "summaries", id)
		if account.Balance < 0 || summary.Balance != account.Balance {
			return fmt.Errorf("account %s has %d, and its summary says %d", id, account.Balance, summary.Balance)
		}
		total += account.Balance
	}
	if total != 200 {
		return fmt.Errorf("the bank has %d instead of 200", total)
	}
	return nil
}
