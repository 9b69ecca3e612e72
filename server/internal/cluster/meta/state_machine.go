package meta

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/members"
)

// producerIDBlock is how many producer ids a broker allocates at once.
const producerIDBlock = 1000

// A StateMachine holds the cluster's metadata. Its methods must not be called concurrently; its
// views may be read by any goroutine.
type StateMachine struct {
	config     *Config
	view       *View
	dataShards int // over which new partitions are distributed
}

// New returns a StateMachine without metadata.
func New(config Config) *StateMachine {
	c := config.withDefaults()
	return &StateMachine{config: c, view: newView(c), dataShards: 1}
}

// View returns the metadata as of the last record that was replayed.
func (m *StateMachine) View() *View { return m.view }

// Fork returns a copy, in which the records of requests can be replayed before they are committed, so that the next request is
// checked against them. The copy is cheap.
func (m *StateMachine) Fork() *StateMachine {
	return &StateMachine{config: m.config, view: m.view, dataShards: m.dataShards}
}

// SetDataShards sets the number of data shards, from 1 to 255. It is known once the cluster is formed; until then it is 1.
func (m *StateMachine) SetDataShards(dataShards int) { m.dataShards = min(max(dataShards, 1), 255) }

// Handle returns the records that carry out a request. It changes nothing itself: the records do when they are committed and
// replayed in their order. Without records the response may be sent at once. An error means that the whole request is rejected. If
// only a part fails, such as one topic of many, its error is in the response.
func (m *StateMachine) Handle(now time.Time, request Request) (records [][]byte, response Response, err error) {
	switch r := request.(type) {
	case *CreateTopics:
		return m.createTopics(now, r)
	case *DeleteTopics:
		return m.deleteTopics(r)
	case *CreatePartitions:
		return m.createPartitions(r)
	case *AlterConfigs:
		return m.replaceConfigs(r)
	case *IncrementalAlterConfigs:
		return m.changeConfigs(r)
	case *RegisterBroker:
		return m.registerBroker(r)
	case *AllocateProducerIDs:
		first := m.view.nextProducerID
		entry := binary.AppendUvarint([]byte{recordProducerIDs}, uint64(first+producerIDBlock))
		return [][]byte{entry}, &ProducerIDBlock{First: first, Count: producerIDBlock}, nil
	case *RaiseLevel:
		return m.raiseLevel(r)
	case *ReplaceRegistry:
		return m.replaceRegistry(r)
	case *ClaimTier:
		return m.claimTier(r)
	case *AlterQueue:
		return m.alterQueue(r)
	case *AlterAccess:
		return m.alterAccess(r)
	default:
		return nil, nil, fmt.Errorf("metadata request %T: %w", request, ErrInvalidRequest)
	}
}

// checkRequestSize checks the number of topics or resources in a request.
func (m *StateMachine) checkRequestSize(count int, what string) error {
	if count > m.config.MaxRequestTopics {
		return fmt.Errorf("%d %s in one request, at most %d are allowed: %w", count, what, m.config.MaxRequestTopics, ErrPolicyViolation)
	}
	return nil
}

func (m *StateMachine) registerBroker(r *RegisterBroker) ([][]byte, Response, error) {
	b := &r.Broker
	if b.Node < 0 || m.view.registry.State(b.Node) == members.Removed {
		return nil, nil, fmt.Errorf("broker number %d: %w", b.Node, ErrInvalidRequest)
	}
	for _, l := range b.Listeners {
		if l.Port < 0 || l.Port > 1<<16-1 {
			return nil, nil, fmt.Errorf("listener %s of broker %d has port %d: %w", l.Name, b.Node, l.Port, ErrInvalidRequest)
		}
	}
	if known := m.view.Broker(b.Node); known != nil && known.Equal(b) {
		return nil, nil, nil
	}
	return [][]byte{appendBroker([]byte{recordBroker}, b)}, nil, nil
}
