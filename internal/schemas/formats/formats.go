// Package formats converts Avro, Protobuf and JSON Schema data to JSON, within limits on time and
// memory. The registry's checks use its linkers. Only the program stela imports it, because its
// libraries are large.
package formats

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/schemas"
)

const (
	maxDepth = 100
	// The JSON of n bytes has at most baseTextBytes + n*maxGrowth bytes, and never more than maxTextBytes.
	baseTextBytes = 64 << 10
	maxGrowth     = 256
	maxTextBytes  = 8 << 20
	// maxDecimal bounds the bytes and the scale of a decimal, whose conversion takes more than linear time.
	maxDecimal = 1000
	// maxNameBytes bounds a name in a schema, because it is copied for everything in its scope.
	maxNameBytes = 1000
)

var (
	errTooDeep  = fmt.Errorf("the data is nested more than %d levels deep", maxDepth)
	errLongName = LimitError(fmt.Sprintf("a name is longer than %d bytes", maxNameBytes))
	errTooLarge = errors.New("the data is too large to decode")
	errMismatch = errors.New("the data does not fit the schema")

	errAmbiguous = errors.New("serializers disagree on the index of a message that is nested after a map")
)

// A LimitError names the limit that a schema exceeds. It wraps schemas.ErrTooLarge.
type LimitError string

func (e LimitError) Error() string { return string(e) }

func (LimitError) Unwrap() error { return schemas.ErrTooLarge }

// A converter writes data as JSON, or makes the writer fail.
type converter func(w *writer, data []byte)

// Compile is a schemas.Compiler.
func Compile(format string, sources []schemas.Source) (_ schemas.Decoder, err error) {
	defer survive(&err)
	var convert converter
	switch format {
	case "AVRO":
		convert, err = compileAvro(sources)
	case "PROTOBUF":
		convert, err = compileProtobuf(sources)
	case "JSON":
		convert = (*writer).compact
	default:
		return nil, fmt.Errorf("its type %q is not AVRO, PROTOBUF or JSON", format)
	}
	if err != nil {
		return nil, fmt.Errorf("it is invalid: %w", err)
	}
	return func(data []byte) (_ []byte, work int, err error) {
		defer survive(&err)
		if len(data) > maxTextBytes {
			return nil, 0, errTooLarge
		}
		w := &writer{limit: min(maxTextBytes, baseTextBytes+len(data)*maxGrowth), work: len(data)}
		if convert(w, data); !w.ok() {
			return nil, w.work + len(w.text), w.err
		}
		return w.text, w.work + len(w.text), nil
	}, nil
}

// survive keeps a library's panic over a user's schema or data from ending the node.
func survive(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("the decoder failed: %v", cause)
	}
}

// A writer builds JSON. Every value adds to the text, so a loop that checks ok ends within the limit.
type writer struct {
	text  []byte
	limit int   // of len(text)
	depth int   // the open objects and arrays
	work  int   // the cost besides the text, in bytes
	err   error // the first one, after which the text is meaningless
}

func (w *writer) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

func (w *writer) mismatch(format string, arguments ...any) {
	w.fail(fmt.Errorf("%w: %s", errMismatch, fmt.Sprintf(format, arguments...)))
}

func (w *writer) ok() bool {
	if len(w.text) > w.limit {
		w.fail(errTooLarge)
	}
	return w.err == nil
}

func (w *writer) raw(text string) { w.text = append(w.text, text...) }

func (w *writer) begin(bracket string) {
	if w.depth++; w.depth > maxDepth {
		w.fail(errTooDeep)
	}
	w.raw(bracket)
}

func (w *writer) end(bracket string) {
	w.depth--
	w.raw(bracket)
}

// item starts an element of an array.
func (w *writer) item() {
	if last := w.text[len(w.text)-1]; last != '[' && last != '{' {
		w.raw(",")
	}
}

// member starts a member of an object.
func (w *writer) member(name string) {
	w.item()
	w.quoted(name)
	w.raw(":")
}

// quoted escapes only what JSON requires, because people read the result.
func (w *writer) quoted(text string) {
	w.raw(`"`)
	for _, c := range text {
		switch {
		case !w.ok():
			return
		case c == '"' || c == '\\':
			w.text = append(w.text, '\\', byte(c))
		case c == '\n':
			w.raw(`\n`)
		case c < ' ':
			w.text = fmt.Appendf(w.text, `\u%04x`, c)
		default:
			w.text = utf8.AppendRune(w.text, c)
		}
	}
	w.raw(`"`)
}

func (w *writer) binary(data []byte) {
	w.text = append(base64.StdEncoding.AppendEncode(append(w.text, '"'), data), '"')
}

func (w *writer) float(f float64, bits int) {
	switch size := math.Abs(f); {
	case math.IsNaN(f):
		w.quoted("NaN")
	case math.IsInf(f, 1):
		w.quoted("Infinity")
	case math.IsInf(f, -1):
		w.quoted("-Infinity")
	case size < 1e-6 || size >= 1e21:
		w.text = strconv.AppendFloat(w.text, f, 'g', -1, bits)
	default:
		w.text = strconv.AppendFloat(w.text, f, 'f', -1, bits)
	}
}

// decimal writes a big-endian number in two's complement, divided by ten to the power of scale.
func (w *writer) decimal(unscaled []byte, scale int) {
	if len(unscaled) > maxDecimal || scale > maxDecimal {
		w.fail(errTooLarge)
		return
	}
	n := new(big.Int).SetBytes(unscaled)
	if len(unscaled) > 0 && unscaled[0] >= 0x80 {
		n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(unscaled))), n)
		w.raw("-")
	}
	switch digits := n.String(); {
	case scale < 0:
		w.raw(digits + "e" + strconv.Itoa(-scale))
	case scale == 0:
		w.raw(digits)
	default:
		digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
		w.raw(digits[:len(digits)-scale] + "." + digits[len(digits)-scale:])
	}
}

// compact copies JSON without its white space.
func (w *writer) compact(data []byte) {
	buffer := bytes.NewBuffer(w.text)
	if err := json.Compact(buffer, data); err != nil {
		w.mismatch("%v", err)
	} else if !utf8.Valid(data) {
		w.mismatch("it is not UTF-8")
	}
	w.text = buffer.Bytes()
}
