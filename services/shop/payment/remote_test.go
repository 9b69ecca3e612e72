package payment_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/shop/payment"
	"github.com/stela-db/stela/services/shop/provider"
)

// A response that says that the key is in progress, or the provider is busy, does not decline the payment: it is
// requested again. A permanent rejection does.
func TestAnswersOfProviders(t *testing.T) {
	for name, test := range map[string]struct {
		status int
		body   string
		final  payment.Outcome // none: requested again
	}{
		"in progress":             {409, `{"title":"A request with this key is in progress"}`, none},
		"in progress, no body":    {409, ``, none},
		"in progress, other form": {409, `{"error":{"code":"idempotency_key_in_use"}}`, none},
		"locked":                  {423, ``, none},
		"too early":               {425, ``, none},
		"too many requests":       {429, ``, none},
		"unauthorized":            {401, ``, none},
		"broken":                  {500, ``, none},
		"key of another charge":   {409, `{"title":"Conflict","type":"` + provider.TypeOtherCharge + `"}`, payment.Outcome{Kind: payment.GivenUp, Code: "http_409"}},
		"invalid":                 {422, ``, payment.Outcome{Kind: payment.GivenUp, Code: "http_422"}},
		"no money":                {402, `{}`, payment.Outcome{Kind: payment.GivenUp, Code: "http_402"}},
	} {
		t.Run(name, func(t *testing.T) {
			requested := 0
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if requested++; requested == 1 {
					w.WriteHeader(test.status)
					_, _ = w.Write([]byte(test.body))
					return
				}
				_ = json.NewEncoder(w).Encode(provider.Entry{Status: provider.Charged, AmountMinor: 500, Currency: "EUR", Reference: "r"})
			}))
			defer server.Close()
			remote := payment.Remote(provider.NewFinder(nil, client.Config{}, server.Listener.Addr().String(), nil))
			charge := func() (payment.Outcome, error) {
				return remote.Charge(t.Context(), "1", payment.Request{AmountMinor: 500, Currency: "EUR"})
			}
			if outcome, err := charge(); outcome != test.final || (err == nil) != (test.final != none) {
				t.Fatalf("outcome %#v, %v", outcome, err)
			}
			if test.final != none {
				return
			}
			if outcome, err := charge(); err != nil || outcome != (payment.Outcome{Kind: payment.Charged, AmountMinor: 500, Reference: "r"}) {
				t.Errorf("second request: %#v, %v", outcome, err)
			}
		})
	}
}

// A call to the provider ends with its context, even if neither the provider nor the log responds. Otherwise the
// service could not stop.
func TestProviderCallsEnd(t *testing.T) {
	away := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no such host") }
	config := client.Config{Brokers: []string{"log:9092"}, HTTP: []string{"log:9644"}, Dial: away}
	log, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	remote := payment.Remote(provider.NewFinder(log, config, "psp:8094", slog.New(slog.DiscardHandler)))
	ended := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := remote.Charge(ctx, "1", payment.Request{AmountMinor: 1, Currency: "EUR"})
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("charged without a provider")
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the call goes on after its context has ended")
	}
}
