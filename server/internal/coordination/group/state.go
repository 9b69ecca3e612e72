package group

// A State is the state of a group.
type State uint8

// The states of a group. Empty groups may hold offsets; a dead group does not exist.
const (
	StateEmpty State = iota
	StatePreparingRebalance
	StateCompletingRebalance
	StateStable
	StateDead
	StateReconciling // only of the newer protocol: members give up or wait for partitions
)

// String returns Kafka's name of the state.
func (s State) String() string {
	switch s {
	case StateEmpty:
		return "Empty"
	case StatePreparingRebalance:
		return "PreparingRebalance"
	case StateCompletingRebalance:
		return "CompletingRebalance"
	case StateStable:
		return "Stable"
	case StateDead:
		return "Dead"
	case StateReconciling:
		return "Reconciling"
	default:
		return "Unknown"
	}
}
