package bench

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
)

func TestSagaProviderAcceptsOnlyOrdersThatRanOnce(t *testing.T) {
	type call struct {
		path, key          string
		order, reservation int
	}
	first := []call{{"/charge", "a", 0, 0}, {"/confirm", "b", 0, 2}}
	charge, confirm := call{"/charge", "c", 1, 0}, call{"/confirm", "d", 1, 1}
	for name, test := range map[string]struct {
		calls []call
		want  string
	}{
		"once":             {[]call{charge, confirm}, ""},
		"retries":          {[]call{charge, charge, confirm, confirm}, ""},
		"charged twice":    {[]call{charge, {"/charge", "e", 1, 0}, confirm}, "order-1 has a second call of /charge"},
		"confirmed twice":  {[]call{charge, confirm, {"/confirm", "e", 1, 1}}, "order-1 has a second call of /confirm"},
		"not charged":      {[]call{confirm}, "order-1 was confirmed without a charge"},
		"not confirmed":    {[]call{charge}, "order-1 was not confirmed"},
		"reserved twice":   {[]call{charge, {"/confirm", "d", 1, 3}}, "none of the 2 orders of article-0 has reservation 1"},
		"lost reservation": {[]call{charge, {"/confirm", "d", 1, 2}}, "none of the 2 orders of article-0 has reservation 1"},
		"unknown order":    {[]call{charge, confirm, {"/charge", "e", 2, 0}}, `unexpected call of /charge for "order-2" with the key "e"`},
	} {
		t.Run(name, func(t *testing.T) {
			p := newSagaProvider(1)
			p.newOrder()
			p.newOrder()
			for _, c := range slices.Concat(first, test.calls) {
				body := fmt.Sprintf(`{"id":"order-%d","reservation":%d}`, c.order, c.reservation)
				request := httptest.NewRequest(http.MethodPost, c.path, strings.NewReader(body))
				request.Header.Set("Idempotency-Key", c.key)
				p.ServeHTTP(httptest.NewRecorder(), request)
			}
			if got := fmt.Sprint(p.verify()); got != cmp.Or(test.want, "<nil>") {
				t.Errorf("got %s, want %q", got, test.want)
			}
		})
	}
}

func TestRestateListensOnLoopbackWithoutTelemetry(t *testing.T) {
	t.Setenv("RESTATE_DISABLE_TELEMETRY", "false")
	cluster, err := new(Restate).Prepare(t.Context(), Layout{Dir: t.TempDir(), Nodes: 3, Port: testport.Reserve(t, 9)})
	if err != nil {
		t.Fatal(err)
	}
	addresses := map[string]bool{}
	for _, node := range cluster.Nodes {
		config, err := os.ReadFile(node.Command.Args[1])
		if err != nil {
			t.Fatal(err)
		}
		for _, address := range regexp.MustCompile(`bind-address = "127\.0\.0\.1:\d+"`).FindAll(config, -1) {
			addresses[string(address)] = true
		}
		if env := node.Command.Env; env == nil || len(env) > 0 || !strings.Contains(string(config), "disable-telemetry = true\n") {
			t.Errorf("node %d has the environment %#v and the configuration\n%s", node.ID, env, config)
		}
	}
	if len(addresses) != 9 {
		t.Errorf("the three listeners of three nodes have the loopback addresses %v", addresses)
	}
}
