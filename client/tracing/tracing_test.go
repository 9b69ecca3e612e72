package tracing_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	// Pebble requires an old release of this module, which has packages that the exporters take from
	// newer modules. This import keeps a release without them in go.mod. Otherwise 'go mod tidy' would
	// report ambiguous imports in every module that uses the service framework.
	_ "google.golang.org/genproto/googleapis/type/date"

	"github.com/stela-db/stela/client/tracing"
)

func TestFromEnv(t *testing.T) {
	const endpoint = "EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1 "
	for variables, want := range map[string]string{
		"":                                       "off",
		"SERVICE_NAME=billing":                   "off",
		endpoint + "SDK_DISABLED=TRUE":           "off",
		endpoint + "TRACES_EXPORTER=none":        "off",
		endpoint:                                 "on",
		endpoint + "EXPORTER_OTLP_PROTOCOL=grpc": "on",
		"TRACES_EXPORTER=console":                "on",
		"TRACES_EXPORTER=zipkin":                 "use otlp, console or none",
		endpoint + "EXPORTER_OTLP_TRACES_PROTOCOL=HTTP/JSON":             "on",
		endpoint + "EXPORTER_OTLP_PROTOCOL=GRPC":                         "on",
		endpoint + "EXPORTER_OTLP_PROTOCOL=thrift":                       "use http/protobuf, http/json or grpc",
		endpoint + "TRACES_EXPORTER=OTLP,console":                        "on",
		endpoint + "TRACES_EXPORTER=otlp,none":                           "use otlp, console or none",
		"TRACES_EXPORTER=logging":                                        "on",
		"EXPORTER_OTLP_ENDPOINT=127.0.0.1:1 EXPORTER_OTLP_PROTOCOL=grpc": "on",
		"EXPORTER_OTLP_TRACES_ENDPOINT=127.0.0.1:1":                      "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT is not a URL",
	} {
		t.Run(variables, func(t *testing.T) {
			for _, inherited := range os.Environ() {
				if name, _, _ := strings.Cut(inherited, "="); strings.HasPrefix(name, "OTEL_") {
					t.Setenv(name, "")
				}
			}
			for variable := range strings.FieldsSeq(variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv("OTEL_"+name, value)
			}
			provider, stop, err := tracing.FromEnv(t.Context(), "test", nil)
			stop()
			got := "off"
			if err != nil {
				got = err.Error()
			} else if provider != nil {
				got = "on"
			}
			if !strings.Contains(got, want) || len(want) <= 3 && got != want {
				t.Errorf("got %s, wanted %s", got, want)
			}
		})
	}
}

func TestSpansArriveInTheChosenProtocol(t *testing.T) {
	for protocol, want := range map[string]string{" HTTP/JSON": "application/json", "Http/Protobuf": "application/x-protobuf", "gRPC": "application/grpc"} {
		arrived := make(chan string, 10)
		collector := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { arrived <- r.Header.Get("Content-Type") }))
		collector.Config.Protocols = new(http.Protocols)
		collector.Config.Protocols.SetHTTP1(true)
		collector.Config.Protocols.SetUnencryptedHTTP2(true)
		collector.Start()
		t.Cleanup(collector.Close)
		endpoint := collector.URL
		if protocol == "gRPC" {
			endpoint = strings.TrimPrefix(endpoint, "http://")
		}
		t.Setenv("OTEL_TRACES_EXPORTER", "otlp, otlp")
		t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", endpoint)
		t.Setenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", protocol)
		t.Setenv("OTEL_EXPORTER_OTLP_TRACES_INSECURE", "TRUE")
		provider, stop, err := tracing.FromEnv(t.Context(), "test", nil)
		if err != nil {
			t.Fatal(err)
		}
		_, span := provider.Tracer("test").Start(t.Context(), "work")
		span.End()
		if stop(); len(arrived) != 1 || <-arrived != want {
			t.Errorf("%s: the collector did not get one request with %s", protocol, want)
		}
	}
}
