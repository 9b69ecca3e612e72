package shop_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// A service is not ready while the log is unavailable, and becomes ready again.
func TestReadyFollowsTheLog(t *testing.T) {
	cluster := testcluster.Embedded(t, 1)
	s := start(t, cluster.ClientConfig(), vfs.NewMem(), event.Query)
	c := web.NewClient(s.address(event.Query), nil)
	defer c.Close()
	ready := func() int {
		response, _ := c.Do(t.Context(), web.Call{Path: "/readyz"})
		return response.Status
	}
	cluster.Stop(1)
	s.until("not ready", func() bool { return ready() == 503 })
	status, err := framework.NewClient(s.address(event.Query), nil).Status(t.Context())
	if err != nil || status.State == "ready" || !strings.Contains(status.Detail, "no response from the log") && status.LagEvents != -1 {
		t.Errorf("status %+v, %v", status, err)
	}
	cluster.Start(1)
	s.until("ready again", func() bool { return ready() == 200 })
}
