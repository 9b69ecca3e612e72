package cli

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestDefaultPortOfBrokers(t *testing.T) {
	got := atDefaultHTTPPort([]string{"a:9092", "a:9093", "b", "[::1]:9092"})
	if want := []string{"a:9644", "b:9644", "[::1]:9644"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBuiltInRegistryTriesEachNode(t *testing.T) {
	node := func(status int) string {
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.EscapedPath() != "/schema-registry/subjects/a%2Fb" || r.Header.Get("Stela-Cluster") != "c1" {
				t.Errorf("the request is for %s, with %v", r.URL, r.Header)
			}
			body, _ := io.ReadAll(r.Body)
			w.WriteHeader(status)
			w.Write(body)
		}))
		t.Cleanup(web.Close)
		return web.Listener.Addr().String()
	}
	call := func(addresses ...string) (echo string, err error) {
		g := &Globals{Terminal: &Terminal{Getenv: func(string) (string, bool) { return "", false }}, HTTP: JoinAddresses(addresses), HTTPNamed: true}
		registry, err := g.BuiltInRegistry()
		if err != nil {
			t.Fatal(err)
		}
		defer registry.CloseIdleConnections()
		registry.api.cluster = "c1"
		err = registry.Call(t.Context(), http.MethodPost, "/subjects/a%2Fb", "text", &echo)
		return echo, err
	}
	foreign := node(http.StatusMisdirectedRequest)
	if echo, err := call(node(http.StatusServiceUnavailable), foreign, node(http.StatusOK)); echo != "text" || err != nil {
		t.Errorf("got %q, %v", echo, err)
	}
	if _, err := call(foreign); !errors.Is(err, client.ErrOtherCluster) {
		t.Errorf("a node of another cluster: %v", err)
	}
}
