// Package parse reads the times, durations, sizes and paths that people write. Flags, files, HTTP and
// the console all use it, so that a spelling means the same everywhere.
//
// It accepts the common spellings that have one meaning. For any other text, the error quotes the
// text and names the cause and a spelling that works.
package parse

// maxBytes bounds the work for a time, duration or size, which may come from a request.
const maxBytes = 100
