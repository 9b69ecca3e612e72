package command

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ReplicasWarning returns a warning if new configs demand more replicas than there are nodes, and otherwise "".
// The cluster accepts such a value, as Kafka does, because nodes may be added later.
func ReplicasWarning(ctx context.Context, cl *kgo.Client, set map[string]string) (string, error) {
	demanded, _ := strconv.Atoi(strings.TrimSpace(set["min.insync.replicas"])) // The cluster rejects what is not a number.
	if demanded <= 1 {
		return "", nil
	}
	nodes, err := NewAdmin(cl).ListBrokers(ctx)
	if err != nil {
		return "", fmt.Errorf("count the nodes: %w", err)
	}
	if demanded <= len(nodes) {
		return "", nil
	}
	return fmt.Sprintf("min.insync.replicas=%d stops all writes with acks=all until that many nodes run; the number of running nodes is %d", demanded, len(nodes)), nil
}
