package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestSlowReadersOfLargeEvents: responses that their clients do not take stay within the memory for
// responses, although each is several pages large. Afterwards every client gets its event.
func TestSlowReadersOfLargeEvents(t *testing.T) {
	const readers, eventBytes, memory = 12, 9 << 20, 64 << 20
	value := make([]byte, eventBytes)
	for name, c := range map[string]struct {
		request string
		events  int
	}{
		"a stream":          {"GET /v1/topics/reports/streams/r", 2},
		"a topic, backward": {"GET /v1/topics/reports/events?direction=backward", 2},
		"a replay":          {"GET /v1/topics/reports/replay?stream=0:r", 1},
		"jobs":              {"POST /v1/topics/reports/queues/printers/receive", readers},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(n *node) {
				n.createTopic("reports", 1, map[string]*string{"eventstore.enable": new("true")})
				if status, _, text := n.request("PUT", "/v1/queues/printers", `{"topics":["reports"]}`,
					"Content-Type", "application/json"); status >= 300 {
					n.t.Fatalf("%d %s", status, text)
				}
				producer, err := kgo.NewClient(append(n.kafka.Opts(),
					kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(2*eventBytes))...)
				if err != nil {
					n.t.Fatal(err)
				}
				defer producer.Close()
				for i := range c.events {
					key := "r"
					if c.events == readers {
						key = fmt.Sprint(i) // Jobs of one stream would wait for each other.
					}
					err := producer.ProduceSync(n.t.Context(), &kgo.Record{Topic: "reports", Key: []byte(key), Value: value}).FirstErr()
					if err != nil {
						n.t.Fatal(err)
					}
				}
				before, resume := liveBytes(), make(chan struct{})
				var all sync.WaitGroup
				for range readers {
					all.Go(func() { n.readSlowly(c.request, resume, eventBytes) })
				}
				synctest.Wait()
				if used := liveBytes() - before; used > memory+eventBytes {
					n.t.Errorf("the responses take %d MiB", used>>20)
				}
				n.createTopic("notes", 1, map[string]*string{"eventstore.enable": new("true")})
				small := &kgo.Record{Topic: "notes", Key: []byte("n"), Value: []byte("{}")}
				if err := producer.ProduceSync(n.t.Context(), small).FirstErr(); err != nil {
					n.t.Fatal(err)
				}
				for stream, want := range map[string]int{"n": http.StatusOK, "missing": http.StatusNotFound} {
					if status, _, text := n.request("GET", "/v1/topics/notes/streams/"+stream, ""); status != want {
						n.t.Errorf("a small read beside them: %d %s", status, text)
					}
				}
				close(resume)
				all.Wait()
			})
		})
	}
}

// readSlowly sends a request, and reads the response only when resume is closed.
func (n *node) readSlowly(request string, resume <-chan struct{}, leastBytes int64) {
	conn, err := n.web.Transport.(*http.Transport).DialContext(n.t.Context(), "tcp", "n1:9644")
	if err != nil {
		n.t.Error(err)
		return
	}
	defer conn.Close()
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: n1\r\nContent-Length: 0\r\n\r\n", request)
	<-resume
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		n.t.Error(err)
		return
	}
	defer response.Body.Close()
	if size, err := io.Copy(io.Discard, response.Body); err != nil || size < leastBytes {
		n.t.Errorf("status %d with %d bytes: %v", response.StatusCode, size, err)
	}
}

func liveBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // The second one empties the pools.
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}
