package command

import (
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestAddressWarning(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var out strings.Builder
		hook := NewAddressWarning(&out)
		refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		for second := range 20 {
			hook.OnBrokerConnect(kgo.BrokerMetadata{NodeID: -1, Host: "seed", Port: 1}, 0, nil, refused)
			hook.OnBrokerConnect(kgo.BrokerMetadata{NodeID: 2, Host: "::1", Port: 2}, 0, nil, refused)
			var flapping error
			if second%4 != 0 {
				flapping = refused
			}
			hook.OnBrokerConnect(kgo.BrokerMetadata{NodeID: 3, Host: "restarting", Port: 3}, 0, nil, flapping)
			time.Sleep(time.Second)
		}
		if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "node 2 advertises [::1]:2") {
			t.Errorf("got %q, want one warning about node 2", got)
		}
	})
}

func TestHTTPAddress(t *testing.T) {
	for _, test := range []struct{ text, certs, want string }{
		{"a:1", "", "a:1"},
		{" http://a:1/", "", "a:1"},
		{"HTTPS://[::1]:1", "certs", "[::1]:1"},
		{"https://a:1", "", "https://a:1"},
		{"https://a", "certs", "a:443"},
		{"https://a/stela/", "certs", "https://a:443/stela"},
		{"https://a/stela/console", "", ""},
		{"https://ada:secret@a", "", ""},
		{"ftp://a:1", "", ""},
		{"http://a:1", "certs", ""},
		{"http://a:1/v1", "", ""},
	} {
		got, err := (&Login{Certs: test.certs}).HTTPAddress("http", test.text)
		if got != test.want || (err != nil) != (test.want == "") {
			t.Errorf("%q: got %q, %v; want %q", test.text, got, err, test.want)
		}
	}
}
