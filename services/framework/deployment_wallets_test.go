package framework_test

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/services/framework"
)

var walletKeys = strings.Split("abcdefghij", "")

func TestWalletsGainAndLoseTrust(t *testing.T) {
	withBank(t, func(b *bank) {
		trusting := b.wallets()
		trusting.Trust("in", "bank")
		first, second := b.event("a", "move", 1), b.event("a", "move", 2)
		b.produce(new(*first))
		b.up(b.wallets())
		b.loseCheckpoints()
		b.produce(first)
		b.produce(new(*second))
		b.up(trusting)
		b.loseCheckpoints()
		b.produce(second)
		b.up(b.wallets())
		b.expect("1 2", "a")
	})
}

func TestWalletsGainAReactionInARollingDeployment(t *testing.T) {
	withBank(t, func(b *bank) {
		b.siblingTopic = "in"
		next := b.wallets()
		framework.On(next, "in", "bonus", nil, b.move)
		b.send("a", "bonus", 99)
		old, young := b.up(b.wallets()), b.up(next)
		for _, key := range walletKeys {
			b.send(key, "bonus", 1)
			b.send(key, "move", -2, 1)
		}
		time.Sleep(5 * time.Second)
		young.stop() // The deployment is rolled back for a while.
		for _, key := range walletKeys {
			b.send(key, "bonus", 1)
		}
		time.Sleep(5 * time.Second)
		old.stop()
		b.run(next, old.disk)
		b.expect("1 1 1", walletKeys...)
	})
}

func TestWalletsNoticeChangedTypes(t *testing.T) {
	type purse struct{ Cents int }
	withBank(t, func(b *bank) {
		b.send("a", "move", 100)
		i := b.up(b.wallets())
		i.stop()
		next := framework.NewEntity[purse]("wallets")
		framework.Event(next, "moved", func(s *purse, e moved) { s.Cents += e.N })
		i = b.run(next, i.disk)
		awaitComponentState(b.t, i.Service, next, "a", purse{100})

		renamed := framework.NewEntity[purse]("wallets")
		framework.Event(renamed, "moved", func(s *purse, e purse) { s.Cents += e.Cents })
		b.expectFailure(b.up(renamed), "renamed")
	})
}

func TestWalletsKeepAStateThatTheLogCannotRebuild(t *testing.T) {
	withBank(t, func(b *bank) {
		sums, next := framework.NewReadModel[int]("view"), framework.NewReadModel[wallet]("view")
		framework.Project(sums, "in", "move", nil, func(sum *int, e moved) { *sum += e.N })
		framework.Project(next, "in", "move", nil, func(s *wallet, e moved) { s.Balance += e.N })
		b.send("a", "move", 1, 2)
		i := b.up(sums)
		i.stop()
		_, err := b.admin.DeleteRecords(b.t.Context(), kadm.Offsets{"in": {0: {Topic: "in", At: 1}}})
		succeed(b.t, err)
		b.expectFailure(b.run(next, i.disk), "oldest events")
		awaitComponentState(b.t, b.run(sums, i.disk).Service, sums, "a", 3)
	})
}

func TestWalletsCannotBeRenamed(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "move", 100)
		i := b.up(b.wallets())
		i.stop()
		purses := func(topic string) framework.Component {
			c := framework.NewEntity[wallet]("purses")
			c.SetTopic(topic, 6)
			framework.Event(c, "moved", func(s *wallet, e moved) { s.Balance += e.N })
			return c
		}
		b.expectFailure(b.up(purses("wallets")), `service "wallets"`)
		b.expectFailure(b.run(purses("purses"), i.disk), `RenamedFrom("wallets")`)
		b.expectFailure(b.run(purses("wallets"), i.disk), `service "wallets"`)
		awaitComponentState(b.t, b.run(b.wallets(), i.disk).Service, b.wallets(), "a", wallet{100})
	})
}

func TestWalletsStartAReactionInThePast(t *testing.T) {
	withBank(t, func(b *bank) {
		from := func(start time.Time) framework.Component {
			c := b.wallets()
			framework.On(c, "in", "bonus", nil, b.move)
			c.StartAt("in", "bonus", start)
			return c
		}
		b.send("a", "bonus", 99, "malformed")
		i := b.up(b.wallets())
		start := time.Now().Truncate(time.Second)
		b.send("a", "bonus", 1)
		b.send("a", "move", -5, 10)
		b.expect("10", "a")
		i.stop()
		b.run(from(start), i.disk)
		b.expect("10 1", "a")
	})
}

func TestWalletsKeepTheFirstStartOfAReaction(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "move", 99)
		for _, n := range []int{1, 2, 3} {
			time.Sleep(time.Second)
			c := b.wallets()
			c.StartAt("in", "move", time.Now())
			b.up(c).stop()
			b.send("a", "move", n)
		}
		b.expect("1 2", "a")
	})
}

// The stream has passed the skipped inputs, and has refused a later one that it would now accept.
func TestWalletsMoveTheStartOfAReactionBack(t *testing.T) {
	withBank(t, func(b *bank) {
		b.siblingTopic = "in"
		from := func(starts ...time.Time) framework.Component {
			c := b.wallets()
			framework.On(c, "in", "bonus", nil, b.move)
			for _, start := range starts {
				c.StartAt("in", "bonus", start)
			}
			return c
		}
		b.send("a", "bonus", 10)
		time.Sleep(time.Second)
		between := time.Now()
		b.send("a", "bonus", 20)
		b.up(b.wallets()).stop()
		b.up(from())
		b.send("a", "bonus", -5, 1)
		b.expect("1", "a")
		b.up(from(between))
		for _, i := range b.started[:len(b.started)-1] {
			i.stop()
		}
		b.expect("1 20", "a")
		b.started[len(b.started)-1].stop()
		b.up(from(time.Time{})).stop()
		b.up(from())
		b.send("a", "bonus", 2)
		b.expect("1 20 10 2", "a")
	})
}

func TestWalletsWarnOfAMemberThatTheirInputsLack(t *testing.T) {
	withBank(t, func(b *bank) {
		view := framework.NewReadModel[int]("view")
		framework.Project(view, "in", "move", nil, func(*int, struct{ Cents int }) {})
		framework.Project(view, "in", "sweep", nil, func(*int, struct{ N, Added int }) {})
		b.send("a", "move", 1, 2)
		b.send("a", "sweep", 1)
		i := b.up(view)
		if logged := i.logged.String(); strings.Count(logged, "member=") != 1 || !strings.Contains(logged, "member=Cents") {
			t.Errorf("logged %s", logged)
		}
		withoutN := b.event("a", "sweep", 1)
		withoutN.Value = []byte(`{"Added":1}`)
		b.produce(withoutN)
		if time.Sleep(time.Second); !strings.Contains(i.logged.String(), "member=N") {
			t.Errorf("after the writer has given up a member, logged %s", i.logged.String())
		}
	})
}
