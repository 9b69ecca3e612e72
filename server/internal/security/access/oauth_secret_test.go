package access

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testecho"
	"github.com/stela-db/stela/internal/testkit/testtoken"
)

func TestErrorsHideTheURLOfTheKeys(t *testing.T) {
	for _, address := range []string{"https://localhost/keys?key=planted", "https://localhost/planted/keys"} {
		a := tokenAuthenticator(t, OAuthConfig{KeysURL: address})
		a.OAuth.keys.client.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("no route")
		}}
		_, _, err := a.CheckToken(t.Context(), testtoken.New(t, "key").Issue(map[string]any{"sub": "alice"}))
		if err == nil || strings.Contains(err.Error(), "planted") || !strings.Contains(err.Error(), "localhost: no route") {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestKeyServerThatRepeatsTheRequest(t *testing.T) {
	token := testtoken.New(t, "key").Issue(map[string]any{"sub": "alice"})
	for name, handler := range testecho.Handlers() {
		server, a, _ := newKeyServer(t)
		server.answer(handler)
		a.OAuth.keys.url.RawQuery = "key=" + testecho.Secret
		_, _, err := a.CheckToken(t.Context(), token)
		if !errors.Is(err, ErrProviderUnavailable) {
			t.Fatalf("%s: %v", name, err)
		}
		testecho.Check(t, name, err.Error())
	}
}
