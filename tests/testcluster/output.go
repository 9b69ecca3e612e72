package testcluster

import (
	"strings"
	"sync"
)

// maxOutputBytes bounds an Output, since a failing client can print gigabytes.
const maxOutputBytes = 8 << 20

// An Output keeps the most recent text written to it. It is safe for concurrent use.
type Output struct {
	mu   sync.Mutex // guards text
	text []byte
}

// Write implements io.Writer.
func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, b...)
	if len(o.text) > maxOutputBytes {
		o.text = append(o.text[:0], o.text[len(o.text)-maxOutputBytes/2:]...)
	}
	return len(b), nil
}

// String returns the text.
func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}

// Tail returns the last lines of the text.
func (o *Output) Tail(lines int) string {
	all := strings.Split(o.String(), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
