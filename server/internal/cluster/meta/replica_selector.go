package meta

import "strings"

// ParseReplicaSelector reports whether a value of replica.selector.class lets consumers read from a
// follower in their rack. With a class that is not known, they read from leaders.
func ParseReplicaSelector(class string) (byRack, known bool) {
	switch strings.TrimPrefix(strings.TrimSpace(class), "org.apache.kafka.common.replica.") {
	case "", "RackAwareReplicaSelector":
		return true, true
	case "LeaderSelector":
		return false, true
	}
	return false, false
}
