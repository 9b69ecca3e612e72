package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
)

// FindCoordinator (key 10), versions 0 to 6.
//
// Behaviour: returns the node that coordinates a group or a transactional id. The group with the empty name has a
// coordinator too: old consumers that assign partitions themselves commit their offsets there. Share groups have the same
// coordinators. Type 2, the coordinator of their state, is only for Kafka's brokers.
//
// Versions: 1 adds the type; 3 is flexible; 4 can ask for many keys at once.

func findCoordinator(r *request, in *kmsg.FindCoordinatorRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.FindCoordinatorResponse)
	const batchVersion = 4
	if in.Version < batchVersion {
		e, err := coordinator(r, in.CoordinatorType, in.CoordinatorKey)
		out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err)
		out.NodeID, out.Host, out.Port = e.node, e.host, e.port
		return out
	}
	first := firstTime[string]()
	for _, key := range in.CoordinatorKeys {
		if !first(key) {
			continue
		}
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		e, err := coordinator(r, in.CoordinatorType, key)
		c.Key, c.ErrorCode, c.ErrorMessage = key, r.code(err), errorMessage(err)
		c.NodeID, c.Host, c.Port = e.node, e.host, e.port
		out.Coordinators = append(out.Coordinators, c)
	}
	return out
}

// coordinator returns the endpoint of the coordinator of key, or node -1 and an error.
func coordinator(r *request, kind int8, key string) (endpoint, error) {
	const (
		kindGroup       = 0
		kindTransaction = 1
		kindShare       = 2
	)
	none := endpoint{node: -1, port: -1}
	switch kind {
	case kindGroup:
	case kindTransaction:
		if _, err := r.broker().Transactions(key); err != nil {
			return none, err
		}
	case kindShare:
		return none, errShareCoordinator
	default:
		return none, errCoordinatorType
	}
	node, ok := r.broker().Coordinator(key)
	if !ok {
		node, ok = r.standInCoordinator()
	}
	if !ok {
		return none, apierr.ErrCoordinatorNotAvailable
	}
	e, ok := r.connection.endpoint(node)
	if !ok {
		return none, apierr.ErrCoordinatorNotAvailable
	}
	return e, nil
}
