package compat

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// An active controller of 0.5.0 stores any unknown broker config, so the new nodes and the new command must refuse it.
func TestNewBrokerConfigWaitsForOldNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make soak`")
	}
	n := newNodes(t, 3)
	n.Flags = append(n.Flags, "--broker-config", "broker.rack=east")
	n.startAll(testprogram.Release(t, "0cf3816c"))
	n.Stop(3)
	n.startAll(built)

	for node := 1; node <= n.Size; node++ {
		cmd := exec.CommandContext(t.Context(), filepath.Join(built, "stela"), "cluster", "config", "set", "leader.racks=east", "--brokers", n.Kafka(node))
		cmd.Env = process.Environment()
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "leader.racks is unknown to node 1,2") {
			t.Errorf("through node %d: %v\n%s", node, err, out)
		}
	}

	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "leader.racks", Value: new("east")}},
	}}
	response, err := request.RequestWith(t.Context(), n.franz().Broker(3))
	must(t, "alter the configs", err)
	if err := kerr.ErrorForCode(response.Resources[0].ErrorCode); !errors.Is(err, kerr.InvalidConfig) {
		t.Errorf("a Kafka client gets %v from the new node", err)
	}
}
