package client_test

import (
	"net/http"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestReadTypesContinuesAfterAnEmptyPage(t *testing.T) {
	d := newFakeServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "from=0&type=a&type=b" {
			t.Errorf("query %s", r.URL.RawQuery)
		}
		w.Header().Set("Link", `</rest>; rel="next"`)
		w.Header().Set("Stream-Version", "20000")
		httpResponse(http.StatusOK, `[]`)(w, r)
	}, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Stream-Version", "20000")
		httpResponse(http.StatusOK, `[{"specversion":"1.0","id":"i","type":"b","source":"s","sequence":"15000"}]`)(w, r)
	})
	events, _, err := open(t, d).Stream("t", "k").ReadTypes(t.Context(), client.ReadRequest{}, "a", "b")
	if err != nil || len(events) != 1 || events[0].Version != 15000 {
		t.Errorf("got %+v, %v", events, err)
	}
}
