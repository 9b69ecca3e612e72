package shop_test

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// A collectedSpan is named by its service and its own name.
type collectedSpan struct{ name, trace, id, parent string }

// A collector receives spans over OTLP.
type collector struct {
	t     *testing.T
	mu    sync.Mutex // guards spans
	spans []collectedSpan
}

func (c *collector) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var data otlp.TracesData // An export request has the same encoding.
	if body, err := io.ReadAll(r.Body); err != nil || proto.Unmarshal(body, &data) != nil || r.URL.Path != "/v1/traces" {
		c.t.Errorf("unreadable export to %s: %v", r.URL, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range data.GetResourceSpans() {
		service := ""
		for _, a := range resource.GetResource().GetAttributes() {
			if a.GetKey() == "service.name" {
				service = a.GetValue().GetStringValue()
			}
		}
		for _, scope := range resource.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				text := hex.EncodeToString
				c.spans = append(c.spans, collectedSpan{service + ": " + s.GetName(), text(s.GetTraceId()), text(s.GetSpanId()), text(s.GetParentSpanId())})
			}
		}
	}
}

// path returns the names of a span's ancestors and its own, from the root of its trace.
func (c *collector) path(span collectedSpan) []string {
	if span.parent == "" {
		return []string{span.name}
	}
	i := slices.IndexFunc(c.spans, func(s collectedSpan) bool { return s.id == span.parent && s.trace == span.trace })
	if i < 0 {
		c.t.Fatalf("the parent of %s is missing", span.name)
	}
	return append(c.path(c.spans[i]), span.name)
}

// The variables alone turn tracing on. Orders that run at the same time must not mix.
func TestOneOrderIsOneTrace(t *testing.T) {
	c := &collector{t: t}
	server := httptest.NewServer(c)
	defer server.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", server.URL)
	const orders = 10
	shop := start(t, startLog(t), vfs.NewMem())
	shop.order("traced", orders)
	shop.stop()

	c.mu.Lock()
	defer c.mu.Unlock()
	byTrace := map[string][]string{}
	for _, span := range c.spans {
		switch path := c.path(span); {
		case path[0] == "gateway: POST /v1/orders":
			byTrace[span.trace] = append(byTrace[span.trace], span.name)
		case strings.Contains(span.name, "order-") || strings.HasPrefix(span.name, "shipping: ") || strings.Contains(span.name, ": send "):
			t.Errorf("%v is in no order's trace", path)
		}
	}
	complete := 0
	for _, names := range byTrace {
		if len(names) == 1 { // The gateway has asked for a retry.
			continue
		}
		complete++
		for _, want := range []string{
			"gateway: append order-commands", "order: process order-commands", "order: append order-events", "payment: process order-events",
			"psp: POST /v1/charges", "payment: append payment-events", "inventory: process payment-events", "shipping: append shipping-events",
		} {
			if !slices.Contains(names, want) {
				t.Errorf("no %s in %q", want, names)
			}
		}
	}
	if complete != orders {
		t.Errorf("%d traces for %d orders", complete, orders)
	}
}
