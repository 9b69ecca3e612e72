package broker

import "fmt"

// Replay takes the place of Start for a node that is only inspected: the state machines are brought to what the data
// directory says for certain, and nothing else runs. Afterwards View, Partition, and a partition's LogStart and
// HighWatermark may be called.
func Replay(b *Broker) error {
	if err := b.config.Replication.Replay(b.newStateMachine); err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	return nil
}
