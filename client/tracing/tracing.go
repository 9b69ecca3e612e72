// Package tracing exports spans as the standard OTEL_* environment variables say.
//
//	provider, stop, err := tracing.FromEnv(ctx, "billing", logger)
//	defer stop()
//	c, err := client.New(client.Config{TracerProvider: provider})
//
// It is a package of its own so that programs with their own OpenTelemetry setup, or with none, do
// not link the SDK and its exporters.
package tracing

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// flushTimeout bounds how long a collector that is down delays the end of a program.
const flushTimeout = 3 * time.Second

// FromEnv returns a provider for client.Config, and a function that exports the remaining spans.
//
// The provider is nil, which means off, unless OTEL_TRACES_EXPORTER is otlp or console, or an OTLP
// endpoint is set. service is the default of OTEL_SERVICE_NAME. logger may be nil. After an error,
// the provider is nil and stop does nothing, so a program can warn and carry on.
func FromEnv(ctx context.Context, service string, logger *slog.Logger) (provider trace.TracerProvider, stop func(), err error) {
	exporter, err := newExporter(ctx)
	if exporter == nil || err != nil {
		return nil, func() {}, err
	}
	described, err := resource.New(ctx,
		resource.WithAttributes(attribute.String("service.name", service)), resource.WithTelemetrySDK(), resource.WithFromEnv())
	if err != nil {
		return nil, func() {}, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w; use name=value,name=value", err)
	}
	batching := sdk.NewTracerProvider(sdk.WithBatcher(exporter), sdk.WithResource(described))
	return batching, func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
		defer cancel()
		if err := batching.Shutdown(ctx); err != nil && logger != nil {
			logger.Warn("the last spans were not exported", "error", err)
		}
	}, nil
}

// otlpSetting returns the name and value of an exporter's variable. That for traces takes precedence.
func otlpSetting(suffix string) (name, value string) {
	if name = "OTEL_EXPORTER_OTLP_TRACES_" + suffix; os.Getenv(name) == "" {
		name = "OTEL_EXPORTER_OTLP_" + suffix
	}
	return name, strings.TrimSpace(os.Getenv(name))
}

// newExporter returns nil if tracing is off.
func newExporter(ctx context.Context) (sdk.SpanExporter, error) {
	_, endpoint := otlpSetting("ENDPOINT")
	kind := strings.ToLower(strings.TrimSpace(os.Getenv("OTEL_TRACES_EXPORTER")))
	switch {
	case strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true"), kind == "none", kind == "" && endpoint == "":
		return nil, nil //nolint:nilnil // No exporter is the default, and not an error.
	case kind == "console":
		return stdouttrace.New()
	case kind == "" || kind == "otlp":
		return newOTLPExporter(ctx)
	}
	return nil, fmt.Errorf("OTEL_TRACES_EXPORTER=%s: use otlp, console or none", kind)
}

func newOTLPExporter(ctx context.Context) (sdk.SpanExporter, error) {
	// The exporters would fall back to their default address, and say nothing.
	if name, endpoint := otlpSetting("ENDPOINT"); endpoint != "" {
		if u, err := url.Parse(endpoint); err != nil || u.Host == "" && u.Scheme != "unix" {
			return nil, fmt.Errorf("%s is not a URL; use one such as http://localhost:4318", name)
		}
	}
	switch name, protocol := otlpSetting("PROTOCOL"); cmp.Or(protocol, "http/protobuf") {
	case "http/protobuf":
		return otlptracehttp.New(ctx)
	case "grpc":
		return otlptracegrpc.New(ctx)
	default:
		return nil, fmt.Errorf("%s=%s: use http/protobuf or grpc", name, protocol)
	}
}
