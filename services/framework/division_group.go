package framework

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/placement"
)

// join takes part in the group as Client.Share does, with standbys and warm handovers.
func (d *division) join(ctx context.Context, membership client.Membership) (err error) {
	d.awaitLoaded(ctx, maxWarmLag) // After a restart, the copies on the disk should count as warm.
	suspects := membership.RollCall
	for err == nil && ctx.Err() == nil {
		joined, leave := context.WithCancel(ctx)
		a := &assignor{division: d, all: placement.All(membership.Partitions), leave: leave}
		membership.Assignor, membership.RollCall = a, func() bool { return a.hasNews() || suspects() }
		err = d.client.Share(joined, membership)
		if leave(); err == nil {
			d.awaitLoaded(ctx, 0)
		}
	}
	return err
}

// An assignor implements client.Assignor with package placement. Only the goroutine of Client.Share uses it.
type assignor struct {
	division *division
	all      []int32
	leave    func()
	reported []int32 // the copies that the leader knows to be warm
}

// hasNews reports whether a copy has become warm, for which the group has to plan again.
func (a *assignor) hasNews() bool {
	copies, _ := a.division.copies()
	return slices.ContainsFunc(copies.Warm, func(p int32) bool { return !slices.Contains(a.reported, p) })
}

func (a *assignor) Report() []byte {
	copies, _ := a.division.copies()
	a.reported = copies.Warm
	report, _ := json.Marshal(copies.Report) // It has only numbers and booleans.
	return report
}

func (a *assignor) Plan(reports [][]byte) (plan []client.Assignment) {
	members := make([]placement.Report, len(reports))
	for i, report := range reports {
		if json.Unmarshal(report, &members[i]) != nil { // An undivided instance joins once it has folded everything.
			members[i] = placement.Report{Warm: a.all, Stored: a.all}
		}
	}
	for _, share := range placement.Plan(int32(len(a.all)), members) {
		data, _ := json.Marshal(share)
		plan = append(plan, client.Assignment{Partitions: share.Own, Data: data})
	}
	return plan
}

func (a *assignor) Accept(assignment client.Assignment) {
	var share placement.Share
	if json.Unmarshal(assignment.Data, &share) != nil {
		// An undivided leader takes every member to have everything, so this one stays out until it has.
		share = placement.Share{Own: assignment.Partitions, Hold: a.all, Relieves: true}
		if copies, _ := a.division.copies(); len(copies.Warm) < len(a.all) {
			share.Own = nil
			a.leave()
		}
	}
	a.division.accept(share)
}
