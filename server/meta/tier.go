package meta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/server/rows"
)

// The configs of tiered topics.
const (
	KeyRemoteStorage = "remote.storage.enable"
	KeyLocalBytes    = "local.retention.bytes"
	KeyLocalMs       = "local.retention.ms"
	keyCopyDisable   = "remote.log.copy.disable"
)

// TierID identifies the location of the cluster's tier. It is empty until a topic has needed one.
func (v *View) TierID() string { return v.tierID }

// ClaimTier sets the TierID, unless there is one. The response is nil.
type ClaimTier struct {
	ID string
}

func (*ClaimTier) isRequest() {}

func (m *StateMachine) claimTier(r *ClaimTier) ([][]byte, Response, error) {
	if m.view.tierID != "" || !m.view.Supports(Tiering) {
		return nil, nil, nil
	}
	return [][]byte{TierRecord(r.ID)}, nil, nil
}

// TierRecord returns the record that replaces the TierID.
func TierRecord(id string) []byte { return rows.AppendString([]byte{recordTier}, id) }

func isTiered(configs map[string]string) bool {
	on, _ := parseBool(configs[KeyRemoteStorage])
	return on
}

// checkTiering returns why a topic cannot change from some configs, which are nil for a new one, to others.
func (m *StateMachine) checkTiering(topic string, before, configs map[string]string) error {
	value := func(name string) string {
		value, _ := m.view.topicValue(findKey(m.config.catalog.topic, name), configs)
		return strings.TrimSpace(value)
	}
	exceeds := func(local, total string) bool {
		limit := parseLong(value(total), 0)
		return configs[local] != before[local] && limit >= 0 && parseLong(value(local), 0) > limit
	}
	var cause string
	switch was, is := isTiered(before), isTiered(configs); {
	case !was && !is:
		return nil
	case !is:
		cause = "cannot leave the tier, which has its old records; set " + keyCopyDisable + "=true to stop the uploads"
	case !was && !m.config.HasTier:
		cause = "cannot be tiered; start all nodes with --tier LOCATION first"
	case slices.Contains(parseList(value(KeyCleanupPolicy)), policyCompact):
		cause = "cannot be both tiered and compacted; use cleanup.policy=delete"
	case was && !isEventStore(before) && isEventStore(configs):
		cause = "is tiered, so it cannot become an event store; copy its records to a new one"
	case exceeds(KeyLocalMs, KeyRetentionMs), exceeds(KeyLocalBytes, KeyRetentionBytes):
		cause = "would lose its records before they reach the tier; raise retention.ms and retention.bytes above the local limits"
	default:
		return nil
	}
	return fmt.Errorf("topic %q %s: %w", topic, cause, ErrInvalidConfig)
}
