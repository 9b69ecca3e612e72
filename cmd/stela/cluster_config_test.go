package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestClusterConfig(t *testing.T) {
	c := testcluster.Embedded(t, 3, func(config *server.Config) { config.BrokerConfigs = map[string]string{"log.retention.ms": "1000000"} })
	s := shellAt(t, c)
	s.env["STELA_NODE"] = "3" // It is meant for 'stela serve'.
	await := func(want string) {
		t.Helper()
		c.Eventually(want, func(context.Context) error {
			if output, _ := s.run("", "cluster config get log.retention.ms"); !strings.Contains(strings.Join(strings.Fields(output), " "), want) {
				return errors.New(output)
			}
			return nil
		})
	}
	await("1000000 start true 1,2,3")
	s.expect(0, "", "cluster config set log.retention.ms=2000000 --node 2", "log.retention.ms set")
	await("2000000 node true 2")
	s.expect(0, "", "cluster config set log.retention.ms=3000000", "node 2 keeps its own value")
	await("3000000 cluster true 1,3")
	s.expect(0, "", "cluster config get --node 2 -o json", `"value": "2000000"`)
	s.expect(0, "", "cluster config unset log.retention.ms --node 2")
	await("3000000 cluster true 1,2,3")
	s.expect(0, "", "cluster config unset log.retention.ms")
	await("1000000 start true 1,2,3")

	s.expect(1, "", "cluster config set node.id=7", "node.id is static", "stela serve")
	s.expect(1, "", "cluster config set log.retenion.ms=1", `did you mean "log.retention.ms"`)
	s.expect(1, "", "cluster config set log.retention.ms=soon", "soon")
	s.expect(1, "", "cluster config set log.retention.ms=1 --node 0", "node 0 is not running", "1,2,3")
	s.expect(2, "", "cluster config set log.retention.ms", "name=value")
	s.expect(0, "", "cluster config set num.io.threads=4", "has no effect")
	s.expect(0, "", "cluster config get --all", "default")
}
