package recordcmd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
)

// MaxLineBytes is the length of the longest line that 'produce' and 'stream append' accept. No topic
// allows a larger record.
const MaxLineBytes = 64 << 20

// textLines returns a function like bufio.ScanLines that also splits at carriage returns, if the
// whole input has no line feed. Some spreadsheets for the Mac save such files.
func textLines() bufio.SplitFunc {
	sawLineFeed := false
	return func(data []byte, atEnd bool) (int, []byte, error) {
		if !sawLineFeed {
			sawLineFeed = bytes.IndexByte(data, '\n') >= 0
		}
		if atEnd && !sawLineFeed {
			if line, _, ok := bytes.Cut(data, []byte("\r")); ok {
				return len(line) + 1, line, nil
			}
		}
		return bufio.ScanLines(data, atEnd)
	}
}

// rawLine is like bufio.ScanLines but keeps a carriage return at the end of a line.
func rawLine(data []byte, atEnd bool) (advance int, line []byte, err error) {
	if i := bytes.IndexByte(data, '\n'); i >= 0 {
		return i + 1, data[:i], nil
	}
	if atEnd && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}

// eachLine calls visit for every line of r, without its line ending, until an error or the end of ctx. With raw, lines end
// with a line feed, and a carriage return before it is part of the line. visit may keep the bytes.
func eachLine(ctx context.Context, r io.Reader, raw bool, visit func(number int, text []byte) error) error {
	lines := bufio.NewScanner(r)
	if raw {
		lines.Split(rawLine)
	} else {
		lines.Split(textLines())
	}
	lines.Buffer(make([]byte, 64<<10), MaxLineBytes)
	number := 0
	for ctx.Err() == nil && lines.Scan() {
		number++
		text := append([]byte{}, lines.Bytes()...)
		if !raw { // Files that were concatenated each bring their byte-order mark.
			text = bytes.TrimPrefix(bytes.TrimSuffix(text, []byte("\r")), []byte(charset.ByteOrderMark))
		}
		if err := visit(number, text); err != nil {
			return err
		}
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return fmt.Errorf("line %d of standard input is longer than %d MiB, which no topic allows", number+1, MaxLineBytes>>20)
	} else if err != nil {
		return fmt.Errorf("read line %d of standard input: %w", number+1, err)
	}
	return ctx.Err()
}

// paddedText matches characters with zero bytes between them. A zero byte alone proves nothing, because records may be binary.
var paddedText = regexp.MustCompile(`^\x00*(\PC\x00+){2}`)

// checkText returns an error if the first line shows that lines are not what the user wants to send: it is text whose
// line feeds have several bytes, or the beginning of a JSON array.
func checkText(number int, text []byte) error {
	switch {
	case number != 1:
	case paddedText.Match(text):
		return command.WithHint(errors.New("standard input looks like UTF-16 or UTF-32"), "save it as UTF-8, or send it unchanged with --raw")
	case opensArray(text):
		return command.WithHint(fmt.Errorf("line 1 starts a JSON array that spans several lines"), "put each element on a line with \"jq -c '.[]'\", or send the lines unchanged with --raw")
	}
	return nil
}

// opensArray reports whether a line is only the beginning of a JSON array of objects, arrays or strings.
func opensArray(text []byte) bool {
	text = bytes.TrimSpace(text)
	rest, ok := bytes.CutPrefix(text, []byte("["))
	if !ok || json.Valid(text) {
		return false
	}
	rest = bytes.TrimSpace(rest)
	return len(rest) == 0 || bytes.ContainsRune([]byte(`{["`), rune(rest[0])) && (rest[len(rest)-1] == ',' || rest[len(rest)-1] == '{')
}

// checkFile calls check for all lines if r is a file, and then seeks back. A pipe cannot be read twice.
func checkFile(ctx context.Context, r io.Reader, check func(number int, text []byte) error) error {
	file, ok := r.(*os.File)
	if !ok {
		return nil
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil //nolint:nilerr // treat it like a pipe
	}
	start, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return fmt.Errorf("read standard input: %w", err)
	}
	if err := eachLine(ctx, charset.NewReader(file), false, check); err != nil {
		return err
	}
	if _, err := file.Seek(start, io.SeekStart); err != nil {
		return fmt.Errorf("read standard input: %w", err)
	}
	return nil
}
