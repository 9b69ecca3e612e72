package httpserver

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestDecodedBodiesShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := config()
		c.MaxBodyBytes, c.BodyMemory = 100<<10, 1<<20
		s, finish := New(c), make(chan struct{})
		s.Handle(Route{Method: "POST", Path: "/{pace}", Handler: func(r *Request) error {
			_, err := r.Body()
			if r.Variable("pace") == "slow" {
				<-finish
			}
			return err
		}})
		serve(t, s, func(t *testing.T, pipes *network.Pipes) {
			post := func(pace, rest string) *bufio.Reader {
				conn := dial(t, pipes)
				t.Cleanup(func() { conn.Close() })
				fmt.Fprintf(conn, "POST /%s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n%s", pace, rest)
				synctest.Wait()
				return bufio.NewReader(conn)
			}
			sized := func(body string) string { return fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body) }
			chunked := func(body string) string {
				return fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body)
			}
			list, text := strings.Repeat("0,", 10_000), strings.Repeat("x", 20_000)
			post("slow", sized(list))
			for _, test := range []struct{ name, request, want string }{
				{"another list", sized(list), "503"},
				{"a list in chunks", chunked(list), "503"},
				{"text of the same size", sized(text), "200"},
				{"text in chunks", chunked(text), "200"},
				{"too many chunks", chunked(strings.Repeat(text, 6)), "413"},
				{"a body that stops arriving", sized(text)[:15_000], "400"},
			} {
				if status, _ := post("fast", test.request).ReadString('\n'); !strings.Contains(status, test.want) {
					t.Errorf("%s: %q, want %s", test.name, status, test.want)
				}
			}
			close(finish)
			synctest.Wait()
			if received, decoded := s.bodies.received.Available(), s.bodies.decoded.Available(); received != 1<<20 || decoded != 3<<20 {
				t.Errorf("%d and %d bytes are free in the end", received, decoded)
			}
		})
	})
}
