package web

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/redact"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/internal/fastjson"
)

// defaultTimeout bounds a call whose context has no deadline.
const defaultTimeout = 30 * time.Second

// A Client calls one HTTP server. It may be used from any goroutine.
type Client struct {
	address  string
	prefix   string // of all paths, if the server is behind a proxy
	http     *fasthttp.Client
	security *client.Security // to log in; a pointer, so that a Client can be compared
}

// A Dial connects to an address, "host:port". nil means TCP.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// dialTimeout bounds how long connecting may take.
const dialTimeout = 3 * time.Second

// NewClient returns a client of the server at address, "host:port" or a proxy's URL. Its security, if there is any, is that of the log.
func NewClient(address string, dial Dial, security ...client.Security) *Client {
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	var login client.Security
	if len(security) > 0 {
		login = security[0]
	}
	scheme, host, prefix, err := network.SplitURL(address)
	if err == nil {
		address = host
	}
	if scheme == "https" && login.TLS == nil {
		login.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if login.TLS != nil {
		dial = encrypted(dial, login.TLS)
	}
	return &Client{address: address, prefix: prefix, security: &login, http: &fasthttp.Client{
		MaxResponseBodySize:    64 << 20,
		DisablePathNormalizing: true, // an encoded slash belongs to a segment
		MaxIdleConnDuration:    time.Minute,
		ReadBufferSize:         maxHeaderBytes,
		MaxConnsPerHost:        maxConnections,
		Dial: func(address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
			defer cancel()
			return dial(ctx, "tcp", address)
		},
		// The server may have just closed an idle connection. A call between the services can be repeated:
		// each is idempotent by its key.
		MaxIdemponentCallAttempts: 3,
		RetryIfErr: func(_ *fasthttp.Request, _ int, err error) (bool, bool) {
			return false, errors.Is(err, io.EOF) || errors.Is(err, fasthttp.ErrConnectionClosed)
		},
	}}
}

// encrypted returns a Dial that makes TLS connections. The URLs stay those of http, since fasthttp's own TLS would dial by itself.
func encrypted(dial Dial, config *tls.Config) Dial {
	return func(ctx context.Context, protocol, address string) (net.Conn, error) {
		return network.DialTLS(ctx, address, func(ctx context.Context, address string) (net.Conn, error) {
			return dial(ctx, protocol, address)
		}, config)
	}
}

// logIn adds the user, or a token, to a request, unless the call has the credentials of another.
func (c *Client) logIn(ctx context.Context, request *fasthttp.Request, call *Call) error {
	if call.OnBehalf == "" && c.security.User == "" && c.security.Token == nil {
		return nil
	}
	if c.security.TLS == nil && !network.IsLoopback(c.address) {
		return fmt.Errorf("log in at %s: %w", c.address, httpserver.ErrClearCredentials)
	}
	if call.OnBehalf != "" {
		request.Header.Set("Authorization", call.OnBehalf)
		return nil
	}
	if c.security.Token != nil {
		token, err := c.security.Token(ctx)
		if err != nil {
			return fmt.Errorf("token to log in at %s: %w", c.address, err)
		}
		request.Header.Set("Authorization", "Bearer "+token)
		return nil
	}
	login := c.security.User + ":" + c.security.Password
	request.Header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(login)))
	return nil
}

// Address returns the server's address.
func (c *Client) Address() string { return c.address }

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// A Call is one request.
type Call struct {
	Method  string            // default GET
	Path    string            // with query, if any
	Headers map[string]string //
	Body    any               // sent as JSON; []byte as it is; nil: none
	Into    any               // decoded from the JSON of a response with a status below 300; may be nil
	// OnBehalf is a caller's Authorization header, which replaces the client's own login.
	OnBehalf string
}

// A Response is the response to a Call.
type Response struct {
	Status  int
	Body    []byte
	Headers map[string]string // by canonical name, such as Retry-After
}

// Do makes a call, which continues the trace of ctx. The error is a *Problem when the status is 400 or more.
func (c *Client) Do(ctx context.Context, call Call) (Response, error) {
	if call.Method == "" {
		call.Method = http.MethodGet
	}
	if tracer := spans.Of(ctx); tracer.On(ctx) {
		return c.doTraced(ctx, tracer, call)
	}
	return c.do(ctx, call)
}

func (c *Client) do(ctx context.Context, call Call) (Response, error) {
	request, response := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
	defer fasthttp.ReleaseRequest(request)
	defer fasthttp.ReleaseResponse(response)
	request.Header.SetMethod(call.Method)
	if parent := spans.TraceParent(ctx); parent != "" {
		request.Header.Set(spans.Header, parent)
	}
	request.SetRequestURI("http://" + c.address + c.prefix + call.Path)
	for name, value := range call.Headers {
		request.Header.Set(name, value)
	}
	if err := c.logIn(ctx, request, &call); err != nil {
		return Response{}, err
	}
	if err := setBody(request, call.Body); err != nil {
		return Response{}, err
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(defaultTimeout)
	}
	if err := ctx.Err(); err != nil {
		return Response{}, err
	}
	if err := c.http.DoDeadline(request, response, deadline); err != nil {
		if errors.Is(err, fasthttp.ErrTimeout) || errors.Is(err, fasthttp.ErrTLSHandshakeTimeout) {
			err = fmt.Errorf("%w: %w", context.DeadlineExceeded, err)
		}
		return Response{}, fmt.Errorf("%s %s of %s: %w", strings.ToLower(call.Method), call.Path, c.address, redact.Error(err, secretsOf(request)...))
	}
	result, err := readResponse(response, call)
	if problem, ok := errors.AsType[*Problem](err); ok { // Callers print its fields, and pass them on.
		problem.Title, problem.Detail = redact.Text(problem.Title, secretsOf(request)[0]), redact.Text(problem.Detail, secretsOf(request)[0])
	} else if err != nil {
		err = redact.Error(err, secretsOf(request)...)
	}
	return result, err
}

func secretsOf(request *fasthttp.Request) []string {
	return redact.InHeader(string(request.Header.Peek("Authorization")))
}

func setBody(request *fasthttp.Request, body any) error {
	switch body := body.(type) {
	case nil:
		return nil
	case []byte:
		request.SetBody(body)
	default:
		b, err := fastjson.Marshal(body)
		if err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
		request.SetBody(b)
	}
	request.Header.SetContentType(jsonContent)
	return nil
}

func readResponse(response *fasthttp.Response, call Call) (Response, error) {
	result := Response{Status: response.StatusCode(), Headers: map[string]string{}}
	result.Body = append(result.Body, response.Body()...)
	for name, value := range response.Header.All() {
		result.Headers[string(name)] = string(value)
	}
	if result.Status >= http.StatusBadRequest {
		problem := &Problem{Status: result.Status}
		if fastjson.Unmarshal(result.Body, problem) != nil || problem.Title == "" {
			problem.Title = http.StatusText(result.Status)
		}
		problem.Status = result.Status
		return result, problem
	}
	if call.Into != nil {
		if err := fastjson.Unmarshal(result.Body, call.Into); err != nil {
			return result, fmt.Errorf("parse response to %s: %w", call.Path, err)
		}
	}
	return result, nil
}
