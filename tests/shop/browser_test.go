package shop_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
)

// A web page can make a browser send requests to the developer's own machine. The node and every
// service must reject them.
func TestRequestsOfOtherSitesAreRejected(t *testing.T) {
	log := startLog(t)
	s := start(t, log, vfs.NewMem())
	expect := func(want int, method, url, origin, host string) {
		t.Helper()
		body := `{"orderId":"1","customerId":"c","lines":[{"sku":"A","quantity":1}],"all":true}`
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		request.Host, request.Close = host, true
		request.Header.Set("Content-Type", "text/plain")
		if origin != "" {
			request.Header.Set("Origin", origin)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("%s %s with Origin %q and Host %q: status %d, want %d", method, url, origin, host, response.StatusCode, want)
		}
	}
	for _, url := range []string{
		s.base + "/v1/orders", s.address(event.Order) + "/ops/rebuild", s.address(event.Query) + "/ops/parked/drop",
		log.HTTP[0] + "/v1/topics/order-commands/streams/1",
	} {
		expect(http.StatusForbidden, http.MethodPost, url, "https://other.example", "")
	}
	urls := []string{log.HTTP[0] + "/v1/topics"}
	for _, role := range shop.Roles() {
		urls = append(urls, s.address(role)+"/healthz")
	}
	for _, url := range urls {
		expect(http.StatusForbidden, http.MethodGet, url, "", "other.example")
		expect(http.StatusOK, http.MethodGet, url, "http://localhost:8088", "localhost:8088")
	}
}
