package meta

import "fmt"

func hasTags(configs map[string]string) bool {
	on, _ := parseBool(configs[KeyEventTags])
	return on
}

// checkTags returns why a new topic cannot index tags, if its configs ask for that.
func checkTags(r *CreateTopic, configs map[string]string) error {
	switch {
	case !hasTags(configs):
		return nil
	case !isEventStore(configs):
		return fmt.Errorf("%s=true needs an event store; leave out %s=false: %w", KeyEventTags, KeyEventStore, ErrInvalidConfig)
	case r.Partitions > 1 || len(r.Assignments) > 1:
		return fmt.Errorf("%s=true needs one partition, because a condition relies on one order of all events: %w", KeyEventTags, ErrInvalidPartitions)
	}
	return nil
}
