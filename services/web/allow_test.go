package web_test

import (
	"net/http"
	"testing"

	"github.com/stela-db/stela/services/web"
)

func TestMethodNotAllowedListsTheMethods(t *testing.T) {
	address, closeServer := serve(t, func(s *web.Server) {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			s.Handle(method, "/things", func(*web.Request) error { return nil })
		}
	})
	defer closeServer()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+address+"/things", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if allow := response.Header.Get("Allow"); response.StatusCode != http.StatusMethodNotAllowed || allow != "GET, HEAD, POST" {
		t.Errorf("%d with Allow %q", response.StatusCode, allow)
	}
}
