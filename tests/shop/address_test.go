package shop_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

func orderTo(id, shipTo string) string {
	return fmt.Sprintf(`{"orderId":%q,"customerId":"ada","lines":[{"sku":"A","quantity":1}],"shipTo":%s}`, id, shipTo)
}

func TestRetriesCompareTheAddress(t *testing.T) {
	const cork = `{"city":"Cork City"}`
	// plainEvent returns what a gateway without encryption stores.
	plainEvent := func(id string) (data, hash string) {
		const format = `{"orderId":%q,"customerId":"ada","lines":[{"sku":"A","qty":1}],"currency":"EUR","shipTo":%s,"requestHash":%q}`
		hash = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, format, id, cork, "")))
		return fmt.Sprintf(format, id, cork, hash), hash
	}
	s := start(t, startLog(t), vfs.NewMem(), event.Gateway, event.Query)
	s.expect("/v1/orders", orderTo("new", cork), 202)
	data, _ := plainEvent("old")
	s.write(event.OrderCommands, "old", "order.submitted", data)
	retry := func(s *liveShop, status string) {
		for _, id := range []string{"old", "new"} {
			s.expect("/v1/orders/"+id+"?wait=30&until="+status, "", 200, status, cork)
			s.expect("/v1/orders/"+id+"/events", "", 200, cork)
			s.expect("/v1/orders", orderTo(id, cork), 202)
			s.expect("/v1/orders", orderTo(id, `{"city":"Bonn"}`), 422)
			s.expect("/v1/orders", orderTo(id, "null"), 422)
		}
	}
	retry(s, api.Submitted)
	retry(start(t, s.log, vfs.NewMem()), api.Shipped)

	stored, err := s.connect().Stream(event.OrderCommands, "new").All(t.Context())
	if err != nil || len(stored) != 1 {
		t.Fatalf("%d commands, %v", len(stored), err)
	}
	if _, hash := plainEvent("new"); strings.Contains(string(stored[0].Data), hash) || strings.Contains(string(stored[0].Data), "Cork City") {
		t.Errorf("the log has the address or its hash: %s", stored[0].Data)
	}
}

func TestAddressNeedsReadOnTheKeys(t *testing.T) {
	const cork = `{"city":"Cork City"}`
	s := startSecuredShop(t)
	s.addUser("clerk")
	for _, topic := range event.Topics() {
		s.allow(kadm.NewACLs().Topics(topic.Name).Allow("User:clerk").AllowHosts().Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral))
	}
	call := func(user string, call web.Call) {
		s.until(call.Path, func() error { return s.call(event.Gateway, s.as(user), call) })
	}
	call("shop", web.Call{Method: http.MethodPost, Path: "/v1/orders", Body: []byte(orderTo("1", cork))})
	for user, allowed := range map[string]bool{"shop": true, "clerk": false} {
		var view api.View
		var history []gateway.HistoryEvent
		call(user, web.Call{Path: "/v1/orders/1?until=SHIPPED&wait=20", Into: &view})
		call(user, web.Call{Path: "/v1/orders/1/events", Into: &history})
		if (string(view.ShipTo) == cork) != allowed || strings.Contains(string(history[0].Data), cork) != allowed {
			t.Errorf("%s sees %s and %s", user, view.ShipTo, history[0].Data)
		}
	}
}
