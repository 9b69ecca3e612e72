package framework

import (
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// withReaders adds the kinds of readers that would otherwise count, park or handle a record of an unknown type or source.
func (d *depot) withReaders(r tariff) auction {
	strict := NewEntity[int]("strict")
	Event(strict, "seen", func(*int, nudge) {})
	strict.Trust("parcels", "parcels", "opened", "stepped", "paid", "reminded")
	OnForeign(strict, "parcels", func(record event.StoredEvent) string { return record.Stream }, func(d *Decider, _ int, _ event.StoredEvent) error {
		return d.Append(nudge{})
	})
	view := NewReadModel[int]("view")
	Project(view, "parcels", "paid", nil, func(count *int, _ parcelPaid) { *count++ })
	return auction{arrange: func([]Component) []Component { return append(d.release(r).arrange(nil), strict, view) }}
}

func (d *depot) countRecords(topic string, counts func(*client.Record) bool) (count int) {
	d.t.Helper()
	end, err := d.log.EndOffsets(d.t.Context(), topic)
	d.must(err)
	d.must(d.log.Replay(d.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		if counts(&r) {
			count++
		}
		return nil
	}}))
	return count
}

func TestOnlyCallsForPastEventsGetAStartRecord(t *testing.T) {
	withDepot(t, func(d *depot) {
		buggy, fixed := tariff{from: 1, isSilent: true}, tariff{isSilent: true}
		d.losesResponses.Store(true)
		// The events of version 0.5 record no calls, but an upgrade alone derives the same keys.
		d.must(d.deploy(0, d.withReaders(buggy.asVersion05()), false))
		d.command(0, "past", "open", nil)
		d.command(0, "upgraded", "open", nil)
		d.command(0, "upgraded", "step", nil)
		d.must(d.deploy(0, d.withReaders(buggy), false))
		d.expectOneCharge([]string{"upgraded"})
		if count := d.countRecords("parcels", isCallStart); count != 0 {
			t.Errorf("the upgrade has appended %d start records", count)
		}

		d.losesResponses.Store(true)
		d.roll(d.withReaders(fixed), false)
		d.command(0, "new", "open", nil)
		time.Sleep(20 * time.Second)
		d.expectOneCharge([]string{"past", "upgraded", "new"})
		if count := d.countRecords("parcels", isCallStart); count != 1 {
			t.Errorf("one call for a past event has %d start records", count)
		}
		for _, name := range []string{"parcels", "strict", "view"} {
			if status, err := d.instances[0].Load().ops.Component(name).Status(t.Context()); err != nil || status.Foreign+status.Parked > 0 {
				t.Errorf("the status of %s is %+v: %v", name, status, err)
			}
		}
		if count := d.countRecords("strict", func(*client.Record) bool { return true }); count > 0 {
			t.Errorf("OnForeign has got %d records", count)
		}
		d.verifyStates()
	})
}
