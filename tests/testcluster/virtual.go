package testcluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/server"
)

// A Virtual is a cluster whose disks and network are in memory, for a test inside bubble.Test. Its
// nodes are the hosts n1, n2 and so on.
type Virtual struct {
	*Cluster

	Pipes *network.Pipes
}

// NewVirtual starts a cluster and waits until it is ready. The functions adjust a node's
// configuration at each of its starts.
func NewVirtual(t testing.TB, size int, adjust ...func(*server.Config)) *Virtual {
	t.Helper()
	v := &Virtual{Pipes: network.NewPipes()}
	v.Cluster = newClusterAt(t, size, func(number, offset int) string { return fmt.Sprintf("n%d:%d", number, 9000+offset) })
	v.dial = func(ctx context.Context, _, address string) (net.Conn, error) {
		return v.Pipes.Host("client").Dial(ctx, address)
	}
	v.embed(append([]func(*server.Config){func(config *server.Config) {
		config.Network, config.SegmentBytes, config.TailBytes = v.Pipes.Host(fmt.Sprint("n", config.Node)), 16<<20, 1<<20
	}}, adjust...))
	return v
}

// GetFrom sends one HTTP request to a node. Without a response, it returns 0 and the error.
func (v *Virtual) GetFrom(number int, path string) (status int, body string) {
	request, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, "http://"+v.HTTP(number)+path, nil)
	if err != nil {
		return 0, err.Error()
	}
	response, err := (&http.Transport{DialContext: v.dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(data)
}

// Isolate cuts a node off from the other nodes. Clients can still reach it.
func (v *Virtual) Isolate(number int) {
	for other := 1; other <= v.Size; other++ {
		if a, b := fmt.Sprint("n", number), fmt.Sprint("n", other); a != b {
			v.Pipes.Block(a, b)
			v.Pipes.Block(b, a)
		}
	}
}
