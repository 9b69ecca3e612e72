package httpserver

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/budget"
)

const (
	// Up to these sizes, a body and its decoded form take nothing from the budgets, so large uploads
	// do not hold up ordinary requests. The limit of connections bounds their sum.
	freeBodyBytes    = 8 << 10
	freeDecodedBytes = 64 << 10

	// Decoding copies a body's text several times, and makes a struct of each element of a list,
	// however short the element is. The decoders' own limits keep the total below maxDecodedBytes.
	decodedCopies       = 6
	decodedElementBytes = 256
	maxDecodedBytes     = 64 << 20
	// decodedShare is how many times larger than Config.BodyMemory the budget for decoded bodies is.
	decodedShare = 3
)

var (
	errIncompleteBody = errors.New("the body ended early, so nothing was changed; send the whole request again")
	errNoBodyMemory   = errors.New("no memory for the body; try again")
)

// bodyMemory has two budgets, which every request acquires in this order. With a single one, the
// bodies that have arrived could use it up and all wait for memory to be decoded.
type bodyMemory struct{ received, decoded *budget.Budget }

// A requestBody is the outcome of Request.Body.
type requestBody struct {
	read              bool // The fields below are final.
	bytes             []byte
	err               error
	received, decoded int64 // held of the budgets until the handler returns
}

// Body returns the complete body, or a *Problem. The first call waits until there is memory to receive
// and to decode it, so check the client's permission first. A handler that changes something must call
// Body or SkipBody, because an incomplete request must have no effect.
func (r *Request) Body() ([]byte, error) {
	if !r.body.read {
		r.body.read = true
		r.body.bytes, r.body.err = r.readBody(true)
	}
	return r.body.bytes, r.body.err
}

// SkipBody is Body for a handler that has no use for one. It takes no memory from the uploads of
// others, so it needs no permission. Afterwards Body returns nothing.
func (r *Request) SkipBody() error {
	if !r.body.read {
		r.body.read = true
		_, r.body.err = r.readBody(false)
	}
	return r.body.err
}

func (r *Request) readBody(keep bool) ([]byte, error) {
	config := &r.server.config
	stream, size := r.HTTP.RequestBodyStream(), r.HTTP.Request.Header.ContentLength()
	var body []byte
	var err error
	switch {
	case stream == nil || size == 0:
		return nil, nil
	case !keep && size <= config.MaxBodyBytes:
		var skipped int64
		skipped, err = io.Copy(io.Discard, io.LimitReader(stream, int64(config.MaxBodyBytes)+1))
		size = int(skipped)
	case size < 0:
		body, err = r.readChunks(stream)
	case size <= config.MaxBodyBytes:
		body, err = r.readSized(stream, size)
	}
	// When the connection ends between two chunks, fasthttp reports the regular end of the body.
	if served, ok := r.HTTP.Conn().(*conn); ok && served.readFailed {
		err = errIncompleteBody
	}
	if max(size, len(body)) > config.MaxBodyBytes {
		return nil, config.Reject(http.StatusRequestEntityTooLarge, r.server.bodyTooLarge())
	}
	if needed := decodedBytes(body); err == nil && needed > freeDecodedBytes {
		r.body.decoded, err = r.acquire(r.server.bodies.decoded, min(needed, decodedShare*config.BodyMemory))
	}
	switch {
	case errors.Is(err, errNoBodyMemory):
		p := config.Reject(http.StatusServiceUnavailable, err)
		p.RetryAfter = 1
		return nil, p
	case err != nil:
		return nil, config.Reject(http.StatusBadRequest, errIncompleteBody)
	}
	return body, nil
}

func (r *Request) readSized(stream io.Reader, size int) (body []byte, err error) {
	if size > freeBodyBytes {
		if r.body.received, err = r.acquire(r.server.bodies.received, size); err != nil {
			return nil, err
		}
	}
	body = make([]byte, size)
	_, err = io.ReadFull(stream, body)
	return body, err
}

// readChunks reads a body of unknown length, up to one byte beyond the limit.
func (r *Request) readChunks(stream io.Reader) ([]byte, error) {
	limit, memory := r.server.config.MaxBodyBytes, r.server.bodies.received
	stream = io.LimitReader(stream, int64(limit)+1)
	body, err := io.ReadAll(io.LimitReader(stream, freeBodyBytes))
	if err != nil || len(body) < freeBodyBytes {
		return body, err
	}
	if r.body.received, err = r.acquire(memory, limit); err != nil {
		return nil, err
	}
	body, err = io.ReadAll(io.MultiReader(bytes.NewReader(body), stream))
	unused := int64(max(0, limit-len(body)))
	r.body.received -= unused
	memory.Release(unused)
	return body, err
}

// decodedBytes estimates the memory for decoding a body as JSON or JSON Lines.
func decodedBytes(body []byte) int {
	elements := bytes.Count(body, []byte{','}) + bytes.Count(body, []byte{'{'})
	return min(decodedCopies*len(body)+decodedElementBytes*elements, maxDecodedBytes)
}

func (r *Request) acquire(memory *budget.Budget, bytes int) (held int64, _ error) {
	if memory.Acquire(r.Context, int64(bytes), r.server.config.ReadTimeout) != nil {
		return 0, errNoBodyMemory
	}
	return int64(bytes), nil
}

func (r *Request) releaseBody() {
	if r.body.received+r.body.decoded > 0 {
		r.server.bodies.received.Release(r.body.received)
		r.server.bodies.decoded.Release(r.body.decoded)
	}
	r.body = requestBody{read: true}
}

func (s *Server) bodyTooLarge() error {
	return fmt.Errorf("the body is larger than %d bytes", s.config.MaxBodyBytes)
}

// rejectLargeBodiesUnread treats such a request as if it had asked before sending. Only then does
// fasthttp let the server respond without waiting for the start of the body.
func (s *Server) rejectLargeBodiesUnread() {
	s.http.HeaderReceived = func(header *fasthttp.RequestHeader) fasthttp.RequestConfig {
		if header.ContentLength() > s.config.MaxBodyBytes {
			header.Set("Expect", "100-continue")
		}
		return fasthttp.RequestConfig{}
	}
	s.http.ExpectHandler = func(request *fasthttp.RequestCtx) int {
		if request.Request.Header.ContentLength() <= s.config.MaxBodyBytes {
			return http.StatusContinue
		}
		s.respondMalformed(request, fasthttp.ErrBodyTooLarge)
		return request.Response.StatusCode()
	}
}

// Read notes when fasthttp needed more bytes than the client has sent.
func (c *conn) Read(b []byte) (int, error) {
	if n := copy(b, c.early); n > 0 {
		c.early = c.early[n:]
		return n, nil
	}
	if c.notHTTP {
		return 0, errMalformed
	}
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.notHTTP, c.begun = !c.begun && b[0] == 0, true
		return n, nil // TLS may report the end together with the last bytes. The next read repeats it.
	}
	c.readFailed = c.readFailed || err != nil
	return 0, err
}
