package shop_test

import (
	"net/http"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

func TestCorrectionRoute(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem(), event.Inventory)
	c := web.NewClient(s.address(event.Inventory), nil)
	defer c.Close()
	for _, step := range []struct {
		sku, key  string
		delta     int64
		reason    string
		status    int
		duplicate bool
	}{
		{"A", "1", -100_001, "flood", 409, false},
		{"A", "1", -100_000, "flood", 202, false},
		{"A", "1", -100_000, "flood", 202, true},
		{"A", "1", 5, "flood", 422, false},
		{"A", "2", -1, "count", 409, false},
		{"Z", "2", 1, "count", 404, false},
		{"A", "2", 0, "count", 400, false},
		{"A", "2", -1 << 63, "count", 400, false},
		{"A", "2", 1, " ", 400, false},
		{"A", "", 1, "count", 400, false},
	} {
		var got api.Adjusted
		response, err := c.Do(t.Context(), web.Call{
			Method: http.MethodPost, Path: "/v1/stock/" + step.sku + "/adjust", Headers: map[string]string{"Idempotency-Key": step.key},
			Body: api.AdjustRequest{Delta: step.delta, Reason: step.reason}, Into: &got,
		})
		if response.Status != step.status || got.Duplicate != step.duplicate {
			t.Errorf("%+v: got %d %+v, %v", step, response.Status, got, err)
		}
	}
}
