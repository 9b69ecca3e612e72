package httpserver

import (
	"bytes"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/valyala/fasthttp"
)

// ProblemContent is the media type of problem documents.
const ProblemContent = "application/problem+json"

// A Problem is a response that is not a success (RFC 9457).
type Problem struct {
	Type       string // a URI that identifies the kind of problem; optional
	Status     int
	Title      string // of the kind of problem
	Detail     string // of this occurrence
	RetryAfter int    // seconds, for the header; 0: none
	Members    []Member
	Release    func() // called once when the response was sent or could not be sent; may be nil
}

// A Member is an additional field of the document. Its value is JSON.
type Member struct {
	Name  string
	Value []byte
}

// Error makes a problem an error, so that handlers can return it.
func (p *Problem) Error() string {
	if p.Detail == "" {
		return p.Title
	}
	return p.Title + ": " + p.Detail
}

// Document returns the problem as JSON.
func (p *Problem) Document() []byte {
	b := []byte{'{'}
	if p.Type != "" {
		b = append(AppendString(append(b, `"type":`...), p.Type), ',')
	}
	b = AppendString(append(b, `"title":`...), p.Title)
	b = strconv.AppendInt(append(b, `,"status":`...), int64(p.Status), 10)
	if p.Detail != "" {
		b = AppendString(append(b, `,"detail":`...), shorten(p.Detail))
	}
	for _, m := range p.Members {
		b = append(AppendString(append(b, ','), m.Name), ':')
		b = append(b, m.Value...)
	}
	return append(b, '}', '\n')
}

// shorten cuts the middle out of a detail that quotes a huge part of its request. The cause is at either end.
func shorten(detail string) string {
	const kept = 2 << 10
	if len(detail) <= 2*kept {
		return detail
	}
	return detail[:kept] + "..." + detail[len(detail)-kept:]
}

func (p *Problem) write(response *fasthttp.Response) {
	response.SetStatusCode(p.Status)
	response.Header.SetContentType(ProblemContent)
	if p.RetryAfter > 0 {
		response.Header.Set("Retry-After", strconv.Itoa(p.RetryAfter))
	}
	if body := p.Document(); p.Release == nil {
		response.SetBodyRaw(body)
	} else {
		SetBody(response, body, p.Release)
	}
}

// SetBody sets the body of a response. release is called once when the body was sent or the client has disconnected.
func SetBody(response *fasthttp.Response, body []byte, release func()) {
	response.SetBodyStream(&releasedBody{Reader: bytes.NewReader(body), release: release}, len(body))
}

type releasedBody struct {
	*bytes.Reader
	release func()
}

// Close implements io.Closer. fasthttp calls it once.
func (b *releasedBody) Close() error {
	b.release()
	return nil
}

// largeStringBytes is the size above which it pays to measure a string before it is appended.
const largeStringBytes = 256 << 10

// StringBytes returns the size of valid UTF-8 as a JSON string.
func StringBytes[S ~string | ~[]byte](s S) int {
	size := len(s) + len(`""`)
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\' || c == '\n' || c == '\r' || c == '\t':
			size++
		case c < ' ' || c == 0x7f:
			size += len(`\u0000`) - 1
		}
	}
	return size
}

// AppendString appends s as a JSON string. Invalid UTF-8 in it becomes the replacement character.
func AppendString[S ~string | ~[]byte](b []byte, s S) []byte {
	const digits = "0123456789abcdef"
	plain := 0
	for plain < len(s) && s[plain] >= ' ' && s[plain] < 0x7f && s[plain] != '"' && s[plain] != '\\' {
		plain++
	}
	if len(s) > largeStringBytes {
		// Growing step by step would leave several copies behind. The margin is for the members that follow.
		b = slices.Grow(b, plain+StringBytes(s[plain:])+4<<10)
	}
	b = append(append(b, '"'), s[:plain]...)
	for _, r := range string(s[plain:]) {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case r == '\n':
			b = append(b, '\\', 'n')
		case r == '\r':
			b = append(b, '\\', 'r')
		case r == '\t':
			b = append(b, '\\', 't')
		case r < ' ' || r == 0x7f:
			b = append(b, '\\', 'u', '0', '0', digits[r>>4], digits[r&15])
		default:
			b = utf8.AppendRune(b, r)
		}
	}
	return append(b, '"')
}
