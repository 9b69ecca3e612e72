package meta

import "fmt"

// A retentionLimit is how much of a tiered topic is kept in all and on the nodes' disks, by age or by size.
type retentionLimit struct {
	totalKey, localKey string
	total, local       int64 // negative for no limit
}

// retentionLimits returns the effective limits of a topic, which are zero unless it is tiered.
func (v *View) retentionLimits(configs map[string]string) (limits [2]retentionLimit) {
	if !isTiered(configs) {
		return limits
	}
	number := func(name string) int64 {
		value, _ := v.topicValue(findKey(v.config.catalog.topic, name), configs)
		return parseLong(value, -1)
	}
	return [2]retentionLimit{
		{KeyRetentionMs, KeyLocalMs, number(KeyRetentionMs), number(KeyLocalMs)},
		{KeyRetentionBytes, KeyLocalBytes, number(KeyRetentionBytes), number(KeyLocalBytes)},
	}
}

// checkLocalLimits rejects a retention below its local limit, whichever of the two has changed. Limits
// that stay as they are pass, because an older release may have accepted them.
func checkLocalLimits(topic string, before, after [2]retentionLimit) error {
	for i, l := range after {
		// In Kafka, -1 exceeds every retention. Exports and backups may have it, so a topic can begin with it.
		exceeds := l.local > l.total || l.local == -1 && before[i] != retentionLimit{}
		if l != before[i] && l.total >= 0 && exceeds {
			return fmt.Errorf("topic %q would lose its records before they reach the tier, because %s=%d is less than %s=%d; raise the first, or set the second to at most as much: %w",
				topic, l.totalKey, l.total, l.localKey, l.local, ErrInvalidConfig)
		}
	}
	return nil
}

// checkInheritedLimits is checkLocalLimits for all topics, when one node or allNodes gets new configs.
func (v *View) checkInheritedLimits(node int32, configs map[string]string) error {
	with := func(configs map[string]string) *View {
		view := *v
		view.settings = map[int32]map[string]string{allNodes: configs}
		if node != allNodes { // A view heeds only the configs of its own node.
			view.settings[allNodes], view.settings[v.config.Node] = v.settings[allNodes], configs
		}
		return &view
	}
	before, after := with(v.settings[node]), with(configs)
	for t := range v.Topics() {
		own := t.EffectiveConfigs()
		if err := checkLocalLimits(t.Name, before.retentionLimits(own), after.retentionLimits(own)); err != nil {
			return err
		}
	}
	return nil
}
