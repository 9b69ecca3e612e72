package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

func TestProcessInput(t *testing.T) {
	s := newShop(t, 1)
	s.cluster.StartAll()
	s.up(shop.Roles()...)
	t.Run("encodings", func(t *testing.T) { checkEncodings(t, s) })
	t.Run("another cluster", func(t *testing.T) { checkOtherCluster(t, s) })
}

func checkEncodings(t *testing.T, s *testShop) {
	t.Helper()
	c := web.NewClient(s.base, nil)
	defer c.Close()
	for i, test := range []struct{ mark, name, fails string }{
		{mark: "\ufeff", name: "Renée"},
		{mark: "\xfe\xff", name: "Renée", fails: "is not UTF-8"},
		{name: "Ren\xe9e", fails: "is not UTF-8"},
		{name: `Ren\ud83d`, fails: "surrogate"},
	} {
		id := fmt.Sprint("o", i)
		body := []byte(`{"orderId":"` + id + `","customerId":"` + test.name + `","lines":[{"sku":"A","quantity":1}]}`)
		if test.mark == "\xfe\xff" {
			var wide []byte
			for _, r := range string(body) {
				wide = append(wide, 0, byte(r))
			}
			body = wide
		}
		_, err := c.Do(t.Context(), web.Call{Method: http.MethodPost, Path: "/v1/orders", Body: append([]byte(test.mark), body...)})
		if (err != nil) != (test.fails != "") || !strings.Contains(fmt.Sprint(err), test.fails) {
			t.Errorf("%q: got %v, want %q", test.mark+test.name, err, test.fails)
		} else if err == nil {
			if out, problem, _ := s.run("get", id, "--until", "SHIPPED", "--wait", "30s"); !strings.Contains(out, test.name) {
				t.Errorf("%q was placed as\n%s%s", test.mark+test.name, out, problem)
			}
		}
	}
	for _, args := range [][]string{{"submit", "--sku", "A", "--customer", "Ren\xe9e"}, {"stock", "receive", "CAF\xc9", "1"}} {
		if _, problem, status := s.run(args...); status != 2 || !strings.Contains(problem, "not UTF-8") {
			t.Errorf("%q: status %d, %s", args, status, problem)
		}
	}
}

func checkOtherCluster(t *testing.T, s *testShop) {
	t.Helper()
	other := newShop(t, 1)
	other.cluster.StartAll()
	// Here the gateway stands for the default one.
	submit := func(broker string) error {
		g := &globalFlags{Brokers: []string{broker}, Gateway: s.base, checkGateway: true}
		cmd := newRoot(terminal{})
		cmd.SetContext(t.Context())
		return g.callGateway(cmd, func(context.Context, *gateway.Client) error { return nil })
	}
	if err := submit(s.cluster.Kafka(1)); err != nil {
		t.Errorf("the gateway's own cluster: %v", err)
	}
	if err := submit(other.cluster.Kafka(1)); err == nil || !strings.Contains(err.Error(), "another cluster") {
		t.Errorf("another cluster: got %v", err)
	}
	u := &up{globalFlags: &globalFlags{Err: &bytes.Buffer{}, Brokers: []string{other.cluster.Kafka(1)}, HTTP: []string{s.cluster.HTTP(1)}}}
	if err := u.waitForLog(t.Context(), u.config().Client); !errors.Is(err, client.ErrOtherCluster) {
		t.Errorf("shop up: got %v, want %v", err, client.ErrOtherCluster)
	}
}
