package gatekeeper

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestCheckExposure(t *testing.T) {
	for _, c := range []struct {
		address, user string
		hasTLS        bool
		anonymous     int // the node's status for a caller without a login
		want          string
	}{
		{address: "127.0.0.1:80"},
		{address: "[::1]:80"},
		{address: "0.0.0.0:80", want: "TLS and a login"},
		{address: ":80", want: "TLS and a login"},
		{address: "[::]:80", user: "shop", anonymous: http.StatusUnauthorized, want: "require TLS"},
		{address: ":80", user: "shop", hasTLS: true, anonymous: http.StatusOK, want: "--auth required"},
		{address: ":80", user: "shop", hasTLS: true, anonymous: http.StatusUnauthorized},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.anonymous)
			fmt.Fprint(w, "{}")
		}))
		log := client.Config{HTTP: []string{node.Listener.Addr().String()}, Security: client.Security{User: c.user, Password: c.user}}
		err := CheckExposure(t.Context(), log, c.address, c.hasTLS)
		if node.Close(); c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrExposed) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
