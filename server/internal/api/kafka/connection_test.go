package kafka

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/security/access"
)

// httpClock ignores the goroutine that fasthttp starts with its first response, and never ends.
var httpClock = goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.updateServerDate.func1")

func TestMain(m *testing.M) { goleak.VerifyTestMain(leakCheckGrace{m}, httpClock) }

// leakCheckGrace gives goroutines time to end: goleak alone waits only half a second, which may be too short
// on a busy machine.
type leakCheckGrace struct{ *testing.M }

func (m leakCheckGrace) Run() int {
	code := m.M.Run()
	for start := time.Now(); time.Since(start) < time.Minute && goleak.Find(httpClock) != nil; {
		continue
	}
	return code
}

// start runs a server without a broker on a network in memory, for tests that never reach the broker.
func start(t testing.TB, limits Limits) (dial func() net.Conn, logged *lines) {
	t.Helper()
	pipes := network.NewPipes()
	bound, err := Listen(pipes.Host("node"), []Listener{{Name: "PLAINTEXT", Bind: "node:9092"}})
	if err != nil {
		t.Fatal(err)
	}
	logged = &lines{}
	s, err := NewServer(Config{
		Listeners: bound, Pool: frame.NewPool(1 << 20), Limits: limits, Quotas: noQuotas,
		Logger: slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelInfo})),
	})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return func() net.Conn {
		conn, err := pipes.Host("client").Dial(context.Background(), "node:9092")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}, logged
}

func noQuotas() *access.Quotas { return nil }

// lines collects the log.
type lines struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// send writes a request with a header of version 1, preceded by its size.
func send(t testing.TB, conn net.Conn, key, version int16, correlation int32, body []byte) {
	t.Helper()
	if _, err := conn.Write(frameOf(key, version, correlation, body)); err != nil {
		t.Fatal(err)
	}
}

func frameOf(key, version int16, correlation int32, body []byte) []byte {
	out := binary.BigEndian.AppendUint32(nil, uint32(10+len(body)))
	out = binary.BigEndian.AppendUint16(out, uint16(key))
	out = binary.BigEndian.AppendUint16(out, uint16(version))
	out = binary.BigEndian.AppendUint32(out, uint32(correlation))
	out = append(out, 0xff, 0xff) // null client id
	return append(out, body...)
}

// receive reads one response without its size.
func receive(t testing.TB, conn net.Conn) []byte {
	t.Helper()
	response, err := receiveResponse(conn)
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func receiveResponse(conn net.Conn) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	response := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(conn, response)
	return response, err
}

// checkClosed waits until the server closes the connection. Nothing may be sent before.
func checkClosed(t testing.TB, what string, conn net.Conn) {
	t.Helper()
	var b [1]byte
	if n, err := conn.Read(b[:]); n > 0 || err == nil {
		t.Errorf("%s: a response, wanted the connection closed", what)
	}
}

// flexibleAPIVersions returns the rest of an ApiVersions request of version 3: tagged fields of the header,
// names, tagged fields.
func flexibleAPIVersions() []byte { return []byte("\x00\x05test\x041.0\x00") }

func TestAPIVersions(t *testing.T) {
	dial, _ := start(t, Limits{})
	conn := dial()
	for version := range int16(5) {
		body := []byte(nil)
		if version >= 3 {
			body = flexibleAPIVersions()
		}
		send(t, conn, keyAPIVersions, version, 77, body)
		response := receive(t, conn)
		if got := binary.BigEndian.Uint32(response); got != 77 {
			t.Fatalf("version %d: correlation %d", version, got)
		}
		// The header never has tagged fields: the body directly follows the correlation id.
		var out kmsg.ApiVersionsResponse
		out.SetVersion(version)
		if err := out.ReadFrom(response[4:]); err != nil {
			t.Fatalf("version %d: %v", version, err)
		}
		if out.ErrorCode != 0 || len(out.ApiKeys) != len(apiTable) || (version >= 3) != (len(out.SupportedFeatures) == len(kafkaFeatures) && len(out.FinalizedFeatures) == len(kafkaFeatures)) {
			t.Errorf("version %d: %+v", version, out)
		}
		for i, key := range out.ApiKeys {
			if key.ApiKey != apiTable[i].key || key.MinVersion != apiTable[i].min || key.MaxVersion != apiTable[i].max {
				t.Errorf("version %d: key %+v, wanted %+v", version, key, apiTable[i])
			}
		}
		if again := out.AppendTo(nil); !bytes.Equal(again, response[4:]) {
			t.Errorf("version %d: %x is not what kmsg writes, %x", version, response[4:], again)
		}
	}
}

// This list must be changed together with apiTable.
func TestServedKeysAndVersions(t *testing.T) {
	const served = "18:0-4, 3:0-13, 0:0-12, 1:4-17, 2:1-11, 10:0-6, 11:0-9, 12:0-4, 13:0-5, 14:0-5, 8:2-10, 9:1-10, 19:2-7, " +
		"20:1-6, 37:0-3, 15:0-6, 16:0-5, 42:0-3, 47:0-0, 32:1-4, 33:0-2, 44:0-1, 21:0-2, 22:0-5, 23:2-4, 60:0-2, 17:0-1, 36:0-2, " +
		"29:1-3, 30:1-3, 31:1-3, 38:1-3, 39:1-2, 40:1-2, 41:1-3, 48:0-1, 49:0-1, 50:0-0, 51:0-0, " +
		"34:1-2, 35:1-5, 43:0-2, 45:0-1, 46:0-0, 55:0-2, 57:0-2, 68:0-1, 69:0-1, 74:0-1, 75:0-0, " +
		"24:0-3, 25:0-4, 26:0-5, 27:1-2, 28:0-5, 61:0-0, 65:0-0, 66:0-2, " +
		"76:1-1, 77:1-1, 78:1-2, 79:1-2, 90:0-1, 91:0-0, 92:0-0"
	rows := strings.Split(served, ", ")
	if len(rows) != len(apiTable) {
		t.Errorf("%d keys, wanted %d", len(apiTable), len(rows))
	}
	for i := range apiTable {
		a := &apiTable[i]
		row := fmt.Sprintf("%d:%d-%d", a.key, a.min, a.max)
		if !strings.Contains(", "+served+",", ", "+row+",") {
			t.Errorf("%s: %s is not in the list", a.name, row)
		}
		if i > 0 && a.key <= apiTable[i-1].key {
			t.Errorf("%s: keys do not ascend", a.name)
		}
		for version := a.min; version <= a.max; version++ {
			in := kmsg.RequestForKey(a.key)
			in.SetVersion(version)
			if in.IsFlexible() != (version >= a.flexible) {
				t.Errorf("%s version %d: kmsg says flexible %t", a.name, version, in.IsFlexible())
			}
		}
	}
}

func TestUnsupportedAPIVersions(t *testing.T) {
	dial, _ := start(t, Limits{})
	conn := dial()
	for _, version := range []int16{5, 99, -1, 32767} {
		send(t, conn, keyAPIVersions, version, 1, []byte("whatever a later version holds"))
		// correlation, error 35, one key: 18 from 0 to 4.
		if got, want := hex.EncodeToString(receive(t, conn)), "00000001"+"0023"+"00000001"+"001200000004"; got != want {
			t.Errorf("version %d: %s, wanted %s", version, got, want)
		}
	}
	send(t, conn, keyAPIVersions, 3, 2, []byte("\x00\x04a b\x041.0\x00"))
	if got, want := hex.EncodeToString(receive(t, conn))[:12], "00000002002a"; got != want {
		t.Errorf("name with a space: %s, wanted %s", got, want)
	}
}

func TestSASL(t *testing.T) {
	dial, _ := start(t, Limits{})
	conn := dial()
	send(t, conn, 17, 1, 1, []byte("\x00\x05PLAIN"))
	if got, want := hex.EncodeToString(receive(t, conn)), "00000001"+"0021"+"00000000"; got != want {
		t.Errorf("handshake: %s, wanted %s", got, want)
	}
	send(t, conn, 36, 0, 2, []byte("\x00\x00\x00\x01x"))
	if got, want := hex.EncodeToString(receive(t, conn))[:12], "000000020022"; got != want {
		t.Errorf("authenticate: %s, wanted %s", got, want)
	}
}

func TestPipelinedResponsesInOrder(t *testing.T) {
	dial, _ := start(t, Limits{})
	conn := dial()
	const requests = 200
	var all []byte
	for i := range requests {
		all = append(all, frameOf(keyAPIVersions, int16(i%3), int32(i), nil)...)
	}
	go func() { _, _ = conn.Write(all) }()
	for i := range requests {
		if got := binary.BigEndian.Uint32(receive(t, conn)); got != uint32(i) {
			t.Fatalf("response %d has correlation %d", i, got)
		}
	}
}

// hostile returns requests for which the server must close the connection.
func hostile() map[string][]byte {
	random := rand.New(rand.NewPCG(9, 10))
	noise := make([]byte, 5000)
	for i := range noise {
		noise[i] = byte(random.Uint32())
	}
	noise[0] = 0x7f
	framed := func(body []byte) []byte {
		return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
	}
	return map[string][]byte{
		"noise":                   noise,
		"framed noise":            framed(noise[1:]),
		"tls hello":               []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
		"size of nothing":         {0, 0, 0, 0},
		"size below a header":     {0, 0, 0, 7, 0, 18, 0, 0, 0, 0, 0},
		"negative size":           {0xff, 0xff, 0xff, 0xff},
		"size above the limit":    {0x04, 0x00, 0x00, 0x01, 0, 0, 0, 7},
		"metadata above limit":    binary.BigEndian.AppendUint32(append(binary.BigEndian.AppendUint32(nil, 33<<20), 0, 3, 0, 1), 1),
		"unknown key":             frameOf(999, 0, 1, nil),
		"negative key":            frameOf(-1, 0, 1, nil),
		"key of replicas":         frameOf(4, 0, 1, nil),
		"metadata too new":        frameOf(3, 14, 1, make([]byte, 20)),
		"produce too old":         frameOf(0, 2, 1, make([]byte, 20)),
		"fetch too old":           frameOf(1, 3, 1, make([]byte, 40)),
		"client id beyond":        framed([]byte{0, 3, 0, 1, 0, 0, 0, 1, 0x7f, 0xff}),
		"client id of -2":         framed([]byte{0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xfe}),
		"no client id":            framed([]byte{0, 3, 0, 1, 0, 0, 0, 1}),
		"header tags":             frameOf(3, 9, 1, []byte{0xff, 0xff, 0xff, 0xff, 0x0f}),
		"metadata count":          frameOf(3, 1, 1, []byte{0x7f, 0xff, 0xff, 0xff}),
		"metadata cut short":      frameOf(3, 1, 1, []byte{0, 0, 0, 1, 0, 5, 'a'}),
		"api versions tag count":  frameOf(18, 3, 1, []byte("\x00\x02a\x02b\xff\xff\xff\xff\x0f")),
		"api versions cut short":  frameOf(18, 3, 1, []byte("\x00\x09a")),
		"fetch without a body":    frameOf(1, 4, 1, nil),
		"fetch topic count":       frameOf(1, 4, 1, append(make([]byte, 17), 0x7f, 0xff, 0xff, 0xff)),
		"fetch partition count":   frameOf(1, 4, 1, append(make([]byte, 17), 0, 0, 0, 1, 0, 1, 'a', 0x10, 0, 0, 0)),
		"fetch many tags":         frameOf(1, 12, 1, append(append([]byte{0}, make([]byte, 25)...), 1, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f)),
		"produce topic count":     frameOf(0, 7, 1, []byte{0xff, 0xff, 0, 1, 0, 0, 0, 9, 0x7f, 0xff, 0xff, 0xff}),
		"produce negative count":  frameOf(0, 7, 1, []byte{0xff, 0xff, 0, 1, 0, 0, 0, 9, 0xff, 0xff, 0xff, 0xff}),
		"produce partition count": frameOf(0, 7, 1, []byte{0xff, 0xff, 0, 1, 0, 0, 0, 9, 0, 0, 0, 1, 0, 1, 'a', 0x7f, 0xff, 0xff, 0xff}),
		"produce cut short":       frameOf(0, 7, 1, []byte{0xff, 0xff, 0, 1, 0}),
		"produce string":          frameOf(0, 9, 1, []byte{0, 0xff, 0xff, 0xff, 0xff, 0x0f}),
		"produce varint":          frameOf(0, 9, 1, []byte{0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}),
		"produce tags":            frameOf(0, 9, 1, []byte{0, 0, 0, 1, 0, 0, 0, 9, 1, 0xff, 0xff, 0xff, 0xff, 0x0f}),
		"produce header tags":     frameOf(0, 9, 1, []byte{40, 0, 0}),
	}
}

func TestHostileFramesCloseTheirConnectionOnly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dial, logged := start(t, Limits{})
		good := dial()
		ask := func(when string) {
			send(t, good, keyAPIVersions, 0, 5, nil)
			if got := binary.BigEndian.Uint32(receive(t, good)); got != 5 {
				t.Fatalf("%s: correlation %d", when, got)
			}
		}
		ask("at first") // a frame that is cut short ends later than Limits.FirstRequest
		for what, bytes := range hostile() {
			bad := dial()
			// The server may close the connection before everything is written.
			_, _ = bad.Write(bytes)
			checkClosed(t, what, bad)
			ask("after " + what)
		}
		if got := strings.Count(logged.String(), "\n"); got == 0 || got > maxLogLines {
			t.Errorf("%d lines were logged, wanted up to %d", got, maxLogLines)
		}
	})
}

func TestHintsForOtherProtocols(t *testing.T) {
	dial, logged := start(t, Limits{})
	conn := dial()
	_, _ = conn.Write([]byte("\x16\x03\x01\x02\x00\x01"))
	checkClosed(t, "a TLS hello", conn)
	for _, method := range []string{"GET", "POST", "PUT", "DELETE", "PATCH"} {
		conn := dial()
		_, _ = conn.Write([]byte(method + " / HTTP/1.1\r\nHost: here\r\n\r\n"))
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("%s: %v", method, err)
		}
		var problem struct{ Title string }
		err = json.NewDecoder(response.Body).Decode(&problem)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusServiceUnavailable || problem.Title != "this is a Kafka port" {
			t.Errorf("%s: status %d, %+v, %v", method, response.StatusCode, problem, err)
		}
		checkClosed(t, method, conn)
	}
	for _, want := range []string{"TLS hello", "HTTP request"} {
		if !strings.Contains(logged.String(), want) {
			t.Errorf("no line has %q:\n%s", want, logged)
		}
	}
}

// No memory is reserved for a request that is only announced: thousands of clients could do that.
func TestAnnouncedBytesAreNotReserved(t *testing.T) {
	pipes := network.NewPipes()
	bound, err := Listen(pipes.Host("node"), []Listener{{Name: "PLAINTEXT", Bind: "node:9092"}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := NewServer(Config{Listeners: bound, Pool: frame.NewPool(1 << 20), Quotas: noQuotas})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve() }()
	defer s.Close()
	for range 100 {
		conn, err := pipes.Host("client").Dial(context.Background(), "node:9092")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		announced := binary.BigEndian.AppendUint32(nil, 30<<20)
		if _, err := conn.Write(append(announced, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff)); err != nil {
			t.Fatal(err)
		}
	}
	conn, err := pipes.Host("client").Dial(context.Background(), "node:9092")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	send(t, conn, keyAPIVersions, 0, 5, nil)
	receive(t, conn)
	if held := s.limits.TotalRequestBytes - s.requestMemory.Available(); held > 100*initialBodyBytes {
		t.Errorf("%d bytes are held for 100 announced requests", held)
	}
}

func TestDeadlines(t *testing.T) {
	limits := Limits{FirstRequest: 10 * time.Second, Idle: 10 * time.Minute, Read: 30 * time.Second, Write: 40 * time.Second}
	write := func(bytes ...byte) func(*testing.T, net.Conn) {
		return func(t *testing.T, conn net.Conn) {
			if _, err := conn.Write(bytes); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, c := range []struct {
		what string
		use  func(t *testing.T, conn net.Conn)
		want time.Duration // until the server closes the connection
	}{
		{"nothing said", write(), 10 * time.Second},
		{"a part of the size", write(0, 0), 30 * time.Second},
		{"a part of a header", write(0, 0, 1, 0, 0, 3, 0, 1), 30 * time.Second},
		{"a part of a body", write(frameOf(3, 1, 1, []byte{0, 0, 0, 1, 0, 9, 'a'})[:18]...), 30 * time.Second},
		{"idle after a request", func(t *testing.T, conn net.Conn) {
			send(t, conn, keyAPIVersions, 0, 5, nil)
			receive(t, conn)
		}, 10 * time.Minute},
	} {
		t.Run(c.what, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				dial, _ := start(t, limits)
				conn := dial()
				began := time.Now()
				c.use(t, conn)
				checkClosed(t, c.what, conn)
				if elapsed := time.Since(began); elapsed != c.want {
					t.Errorf("closed after %s, wanted %s", elapsed, c.want)
				}
			})
		})
	}
}

// A client that does not read its responses is disconnected, and others are served meanwhile.
func TestSlowReader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dial, _ := start(t, Limits{Write: 40 * time.Second})
		slow, good := dial(), dial()
		began := time.Now()
		ended := make(chan time.Duration)
		go func() {
			for {
				if _, err := slow.Write(frameOf(keyAPIVersions, 0, 5, nil)); err != nil {
					ended <- time.Since(began)
					return
				}
			}
		}()
		synctest.Wait()
		send(t, good, keyAPIVersions, 0, 5, nil)
		receive(t, good)
		if elapsed := <-ended; elapsed != 40*time.Second {
			t.Errorf("closed after %s", elapsed)
		}
	})
}

func TestConnectionLimit(t *testing.T) {
	dial, logged := start(t, Limits{Connections: 2})
	for range 2 {
		conn := dial()
		send(t, conn, keyAPIVersions, 0, 5, nil)
		receive(t, conn)
	}
	checkClosed(t, "a third connection", dial())
	if !strings.Contains(logged.String(), "too many connections") {
		t.Errorf("logged %s", logged)
	}
}

// A client with too many connections does not affect others, and can connect again after it has closed some.
func TestConnectionLimitPerAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		bound, err := Listen(pipes.Host("node"), []Listener{{Name: "PLAINTEXT", Bind: "node:9092"}})
		if err != nil {
			t.Fatal(err)
		}
		counted := metrics.NewKafka(metrics.NewRegistry())
		s, err := NewServer(Config{Listeners: bound, Pool: frame.NewPool(1 << 20), Limits: Limits{PerAddress: 2}, Metrics: counted, Quotas: noQuotas})
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan error, 1)
		go func() { served <- s.Serve() }()
		dial := func(host string) net.Conn {
			conn, err := pipes.Host(host).Dial(t.Context(), "node:9092")
			if err != nil {
				t.Fatal(err)
			}
			return conn
		}
		works := func(conn net.Conn) net.Conn {
			send(t, conn, keyAPIVersions, 0, 5, nil)
			receive(t, conn)
			return conn
		}
		first := works(dial("10.0.0.1"))
		works(dial("10.0.0.1"))
		for range 3 {
			checkClosed(t, "a third connection", dial("10.0.0.1"))
		}
		works(dial("10.0.0.2"))
		for range 5 {
			works(dial("127.0.0.1"))
		}
		_ = first.Close()
		synctest.Wait()
		works(dial("10.0.0.1"))
		if refused := counted.ConnectionsRefused.Value(); refused != 3 {
			t.Errorf("%d connections were refused, wanted 3", refused)
		}
		if err := errors.Join(s.Close(), <-served); err != nil {
			t.Error(err)
		}
		if len(s.clients) != 0 {
			t.Errorf("addresses are remembered: %v", s.clients)
		}
	})
}

func TestListen(t *testing.T) {
	pipes := network.NewPipes()
	host := pipes.Host("node")
	for _, c := range []struct {
		listener Listener
		host     string
		port     int32
	}{
		{Listener{Name: "a", Bind: "node:9092"}, "node", 9092},
		{Listener{Name: "b", Bind: "node:9093", Advertised: "kafka.example.com:19092"}, "kafka.example.com", 19092},
		{Listener{Name: "c", Bind: "node:9094", Advertised: "kafka.example.com"}, "kafka.example.com", 9094},
	} {
		bound, err := Listen(host, []Listener{c.listener})
		if err != nil {
			t.Fatal(err)
		}
		if got := bound[0].Advertised; got.Name != c.listener.Name || got.Host != c.host || got.Port != c.port {
			t.Errorf("%+v: advertised %+v", c.listener, got)
		}
		if err := bound[0].Close(); err != nil {
			t.Error(err)
		}
	}
	for _, bad := range [][]Listener{
		{{Name: "a", Bind: "node:9092"}, {Name: "a", Bind: "node:9093"}},
		{{Name: "a", Bind: "node:9092"}, {Name: "b", Bind: "node:9092"}},
		{{Name: "a", Bind: "node:9092", Advertised: "host:many"}},
	} {
		bound, err := Listen(host, bad)
		if err == nil {
			t.Errorf("%+v: bound %d listeners", bad, len(bound))
		}
	}
	// All listeners opened above must be closed again.
	bound, err := Listen(host, []Listener{{Name: "a", Bind: "node:9092"}})
	if err != nil {
		t.Fatal(err)
	}
	_ = bound[0].Close()
	everywhere, err := Listen(network.TCP(), []Listener{{Name: "a", Bind: "0.0.0.0:0"}})
	if err != nil {
		t.Fatal(err)
	}
	defer everywhere[0].Close()
	if got := everywhere[0].Advertised; got.Host != "" || got.Port == 0 {
		t.Errorf("a listener everywhere advertises %+v", got)
	}
}

// An old client sees only a disconnect, so the node's log must say which program to change.
func TestOldClientIsNamed(t *testing.T) {
	framed := func(body []byte) []byte {
		return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
	}
	for _, test := range []struct {
		frame []byte
		want  string
	}{
		{framed([]byte("\x00\x00\x00\x02\x00\x00\x00\x01\x00\x07billing")), `produce version 2 from client \"billing\": the protocol version is too old`},
		{frameOf(1, 3, 1, nil), `fetch version 3 from client \"\": the protocol version is too old`},
		{framed([]byte("\x00\x08\x00\x01\x00\x00\x00\x01\x7f\xffcut")), `offset_commit version 1 from client \"cut\"`},
		{framed([]byte("\x00\x02\x00\x00\x00\x00\x00\x01")), `list_offsets version 0 from client \"\"`},
		{frameOf(3, 99, 1, nil), "key 3 version 99 is not served"},
	} {
		dial, logged := start(t, Limits{})
		conn := dial()
		_, _ = conn.Write(test.frame)
		checkClosed(t, test.want, conn)
		if !strings.Contains(logged.String(), test.want) {
			t.Errorf("no line has %s:\n%s", test.want, logged)
		}
	}
}
