package broker

import (
	"cmp"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/replication"
)

// An error makes a consumer refresh its metadata, and a redirect tells it where to fetch. Most clients
// also return to the leader after an error. kafkajs and kafka-python do not, and they ignore a redirect
// that comes with one. So a consumer whose metadata may be stale gets the error once, and the plain
// redirect if it asks again.

// clientMetadataAge is how long most clients use their metadata unless they get an error.
const clientMetadataAge = 5 * time.Minute

// Redirects is what one connection's consumer has been told. The zero value is that of a new connection.
type Redirects struct {
	warnedAt   time.Time // of the latest redirect with an error
	justWarned bool      // That was in the previous response.
}

// SettleRedirects decides which redirects in the result of a fetch come with an error.
func (b *Broker) SettleRedirects(told *Redirects, request *FetchRequest, result *FetchResult) {
	var peers []replication.PeerStatus
	warns := false
	for i := range result.Partitions {
		requested, got := &request.Partitions[i], &result.Partitions[i]
		if got.ReadReplica == 0 {
			continue
		}
		if peers == nil {
			peers = b.config.Replication.Peers()
		}
		target := slices.IndexFunc(peers, func(p replication.PeerStatus) bool { return p.Node == got.ReadReplica && p.Connected })
		leader, _ := b.Leader(requested.Partition.ID())
		// kafkajs, which tracks no epochs, rebalances its group after each error. Its own rack's node spares it that.
		isSpared := !KnowsEpoch(requested.LeaderEpoch) && b.servesRack(request.Rack)
		// A plain redirect would tie kafkajs to a node that may be dead, or that its metadata lacks.
		isRisky := target < 0 || leader < 0 || told.mayHaveMissed(peers[target].Returned)
		if isRisky || got.Err != nil && !told.justWarned && !isSpared {
			got.Err, warns = cmp.Or(got.Err, apierr.ErrNotLeader), true
		} else {
			got.Err = nil
		}
	}
	if told.justWarned = warns; warns {
		told.warnedAt = time.Now()
	}
}

// mayHaveMissed reports whether the consumer's metadata may be older than the return of a node.
func (r *Redirects) mayHaveMissed(returned time.Time) bool {
	return time.Since(returned) < clientMetadataAge && r.warnedAt.Before(returned)
}
