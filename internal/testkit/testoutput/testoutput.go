// Package testoutput keeps what the processes and nodes of a test print.
package testoutput

import (
	"strings"
	"sync"
)

// maxBytes bounds a Buffer, since a failing client can print gigabytes.
const maxBytes = 8 << 20

// A Buffer keeps the most recent text written to it. It is safe for concurrent use.
type Buffer struct {
	mu   sync.Mutex // guards text
	text []byte
}

// Write implements io.Writer.
func (o *Buffer) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, b...)
	if len(o.text) > maxBytes {
		o.text = append(o.text[:0], o.text[len(o.text)-maxBytes/2:]...)
	}
	return len(b), nil
}

// String returns the text.
func (o *Buffer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}

// Tail returns the last lines of the text.
func (o *Buffer) Tail(lines int) string {
	all := strings.Split(o.String(), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
