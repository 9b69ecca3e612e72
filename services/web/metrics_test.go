package web_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/stela-db/stela/services/web"
)

func TestMetricsOfSeveralServices(t *testing.T) {
	address, closeServer := serve(t, func(s *web.Server) {
		s.Handle(http.MethodGet, "/metrics", func(r *web.Request) error {
			pots, jars := &web.Metrics{Service: "pots"}, &web.Metrics{Service: "jars"}
			pots.Add("gauge", "stela_service_lag_seconds", "Lag.", 0.5)
			pots.Add("counter", "cracks_total", "Two\nlines.", int64(7))
			jars.Add("gauge", "stela_service_lag_seconds", "Lag.", -1)
			pots.Merge(jars)
			return pots.Respond(r)
		})
	})
	defer closeServer()
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	const want = `# HELP stela_service_lag_seconds Lag.
# TYPE stela_service_lag_seconds gauge
stela_service_lag_seconds{service="pots"} 0.5
stela_service_lag_seconds{service="jars"} -1
# HELP cracks_total Two\nlines.
# TYPE cracks_total counter
cracks_total{service="pots"} 7
`
	if got, err := io.ReadAll(response.Body); string(got) != want || err != nil {
		t.Errorf("got %v and\n%s", err, got)
	}
	if got := response.Header.Get("Content-Type"); got != "text/plain; version=0.0.4; charset=utf-8" {
		t.Errorf("the content type is %q", got)
	}
}
