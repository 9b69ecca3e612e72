package meta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/server/internal/rows"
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
	if m.view.tierID != "" {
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
	var cause string
	switch was, is := isTiered(before), isTiered(configs); {
	case !was && !is:
		return nil
	case !is:
		cause = "cannot leave the tier, which has its old records; keep " + KeyRemoteStorage + "=true among its configs, and set " + keyCopyDisable + "=true to stop the uploads"
	case IsInternal(topic):
		cause = "is internal, and must stay readable without the tier; copy its records to a tiered topic"
	case !was && !m.config.HasTier:
		cause = "cannot be tiered; start all nodes with --tier LOCATION first, or set " + KeyRemoteStorage + "=false"
	case slices.Contains(parseList(value(KeyCleanupPolicy)), policyCompact):
		cause = "cannot be both tiered and compacted; use cleanup.policy=delete"
	case was && !isEventStore(before) && isEventStore(configs):
		cause = "is tiered, so it cannot become an event store; copy its records to a new one"
	default:
		return checkLocalLimits(topic, m.view.retentionLimits(before), m.view.retentionLimits(configs))
	}
	return fmt.Errorf("topic %q %s: %w", topic, cause, ErrInvalidConfig)
}

// tieringCaveats says what the user of a tiered topic probably expects in vain, as overridden does.
func (v *View) tieringCaveats(configs map[string]string) string {
	limit := func(name string) int64 {
		value, _ := v.topicValue(findKey(v.config.catalog.topic, name), configs)
		return parseLong(value, -1)
	}
	comesFirst := func(local, total string) bool {
		return limit(local) >= 0 && (limit(total) < 0 || limit(local) < limit(total))
	}
	var caveats []string
	if !comesFirst(KeyLocalMs, KeyRetentionMs) && !comesFirst(KeyLocalBytes, KeyRetentionBytes) && !isCopyDisabled(configs) {
		caveats = append(caveats, NoEffectPrefix+"until a disk is three quarters full; set local.retention.ms or local.retention.bytes below the retention.")
	}
	const deletes = NoEffectPrefix + "on how long data is kept: the default retention deletes cold records %s; set %s=-1 to keep them."
	if ms := limit(KeyRetentionMs); ms >= 0 && configs[KeyRetentionMs] == "" {
		caveats = append(caveats, fmt.Sprintf(deletes, fmt.Sprintf("after %.6g hours", float64(ms)/float64(hour)), KeyRetentionMs))
	}
	if bytes := limit(KeyRetentionBytes); bytes >= 0 && configs[KeyRetentionBytes] == "" {
		caveats = append(caveats, fmt.Sprintf(deletes, fmt.Sprintf("beyond %d bytes", bytes), KeyRetentionBytes))
	}
	return strings.Join(caveats, " ")
}

func isCopyDisabled(configs map[string]string) bool {
	on, _ := parseBool(configs[keyCopyDisable])
	return on
}

// tieringOverridden is overridden for the configs of tiering.
func (v *View) tieringOverridden(name string, configs map[string]string) string {
	switch {
	case name == KeyRemoteStorage && isTiered(configs):
		return v.tieringCaveats(configs)
	case name == KeyRemoteStorage:
	case !isTiered(configs):
		return NoEffectPrefix + "while remote.storage.enable is false."
	case name != keyCopyDisable && isCopyDisabled(configs):
		return NoEffectPrefix + "while " + keyCopyDisable + " is true."
	}
	return ""
}
