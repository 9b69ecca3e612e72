package services

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/stela-db/stela/services/payment"
	"github.com/stela-db/stela/services/psp"
)

// A response that says that the key is in progress, or the provider is busy, does not decline the payment: it is
// requested again. A permanent rejection does.
func TestAnswersOfProviders(t *testing.T) {
	for name, test := range map[string]struct {
		status int
		body   string
		final  payment.Outcome // nil: requested again
	}{
		"in progress":             {409, `{"title":"A request with this key is in progress"}`, nil},
		"in progress, no body":    {409, ``, nil},
		"in progress, other form": {409, `{"error":{"code":"idempotency_key_in_use"}}`, nil},
		"locked":                  {423, ``, nil},
		"too early":               {425, ``, nil},
		"too many requests":       {429, ``, nil},
		"unauthorized":            {401, ``, nil},
		"broken":                  {500, ``, nil},
		"key of another charge":   {409, `{"title":"Conflict","type":"` + psp.TypeOtherCharge + `"}`, payment.GivenUp{Code: "http_409"}},
		"invalid":                 {422, ``, payment.GivenUp{Code: "http_422"}},
		"no money":                {402, `{}`, payment.GivenUp{Code: "http_402"}},
	} {
		t.Run(name, func(t *testing.T) {
			requested := 0
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if requested++; requested == 1 {
					w.WriteHeader(test.status)
					_, _ = w.Write([]byte(test.body))
					return
				}
				_ = json.NewEncoder(w).Encode(psp.Entry{Status: psp.Charged, AmountMinor: 500, Currency: "EUR", Reference: "r"})
			}))
			defer server.Close()
			provider := providerAt(t, server.URL)
			charge := func() (payment.Outcome, error) {
				return provider.Charge(t.Context(), "1", payment.Request{AmountMinor: 500, Currency: "EUR"})
			}
			if outcome, err := charge(); outcome != test.final || (err == nil) != (test.final != nil) {
				t.Fatalf("outcome %#v, %v", outcome, err)
			}
			if test.final != nil {
				return
			}
			if outcome, err := charge(); err != nil || outcome != (payment.Charged{AmountMinor: 500, Reference: "r"}) {
				t.Errorf("second request: %#v, %v", outcome, err)
			}
		})
	}
}

// providerAt returns the calls to a provider at a URL.
func providerAt(t *testing.T, url string) payment.Provider {
	t.Helper()
	host, port, found := strings.Cut(strings.TrimPrefix(url, "http://"), ":")
	number, err := strconv.Atoi(port)
	if !found || err != nil {
		t.Fatal(errors.Join(err, errors.New(url)))
	}
	return Config{Address: host + ":" + strconv.Itoa(number-len(Roles())+1)}.withDefaults().provider(nil)
}
