package httpserver

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/network"
)

// TestIdleConnections: connections cost little between requests, however large the last one was.
func TestIdleConnections(t *testing.T) {
	const count = 1000
	for name, body := range map[string]string{"small": "", "large": strings.Repeat("b", 100<<10)} {
		t.Run(name, func(t *testing.T) {
			c := config()
			c.MaxConnections, c.MaxBodyBytes, c.MaxHeaderBytes = count+1, len(body)+1, 16<<10
			s := New(c)
			s.Handle(Route{Method: "POST", Path: "/", Handler: func(r *Request) error {
				body, err := r.Body()
				r.HTTP.Response.AppendBody(body)
				return err
			}})
			pipes := network.NewPipes()
			listener, err := pipes.Host("server").Listen("server:80")
			if err != nil {
				t.Fatal(err)
			}
			s.Listen(listener)
			served := make(chan error, 1)
			go func() { served <- s.Serve() }()
			request := fmt.Sprintf("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
			var conns []net.Conn
			connect := func() {
				conn, err := pipes.Host("client").Dial(t.Context(), "server:80")
				if err != nil {
					t.Fatal(err)
				}
				conns = append(conns, conn)
				if _, err := io.WriteString(conn, request); err != nil {
					t.Fatal(err)
				}
				response := make([]byte, 0, 1<<20)
				for !strings.HasSuffix(string(response), "\r\n\r\n"+body) {
					n, err := conn.Read(response[len(response):cap(response)])
					if err != nil {
						t.Fatal(err)
					}
					response = response[:len(response)+n]
				}
				if !strings.HasPrefix(string(response), fmt.Sprintf("HTTP/1.1 %d", http.StatusOK)) {
					t.Fatalf("%.100s", response)
				}
			}
			connect() // what the first one needs for all
			before := memoryInUse()
			for range count {
				connect()
			}
			bytes := (memoryInUse() - before) / count
			t.Logf("%d bytes a connection", bytes)
			if most := 48 << 10; bytes > most {
				t.Errorf("%d bytes a connection, wanted at most %d", bytes, most)
			}
			if _, err := s.Close(t.Context()); err != nil {
				t.Error(err)
			}
			if err := <-served; err != nil {
				t.Error(err)
			}
			for _, conn := range conns {
				_ = conn.Close()
			}
		})
	}
}

func memoryInUse() int {
	var stats runtime.MemStats
	for range 3 { // pools are emptied by the second one, stacks shrink during each
		runtime.GC()
	}
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc + stats.StackInuse)
}
