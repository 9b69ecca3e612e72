package recordline

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/internal/strictjson"
)

// maxLineBytes has room for the largest record, even if JSON escapes all its characters.
const maxLineBytes = 256 << 20

// A Reader reads the records of an export or a download, of a page of the HTTP API, and of the commands
// that print records as JSON.
type Reader struct {
	// Now is what a time such as "2h ago" counts from. Its zone applies to times without one.
	Now time.Time
	// MaxHeaderBytes, unless 0, bounds the memory of all headers apart from their values. A list of
	// values under one name takes far more memory than text.
	MaxHeaderBytes int
	// OnTopic and OnEnd, if set, get the first and the last line of an export.
	OnTopic func(*Topic) error
	OnEnd   func(records int64) error

	headerBytes int                              // counts towards MaxHeaderBytes
	values      [len(recordMembers)]gjson.Result // of the current record
	written     writtenParser
}

// Read visits the records of a text. visit may keep them. Errors name the line.
func (d *Reader) Read(text io.Reader, visit func(*Record) error) error {
	var written *Record // the newest object, if the shortcut has read it
	s := &splitter{line: 1, start: 1, shortcut: func(text []byte) (length int) {
		written, length = d.parseWritten(text)
		return length
	}}
	objects := bufio.NewScanner(charset.NewReader(text))
	objects.Split(s.split)
	objects.Buffer(make([]byte, 32<<10), maxLineBytes) // The shortcut misses the line at the end of each read.
	var err error
	for err == nil && objects.Scan() {
		if written != nil {
			err = visit(written)
		} else {
			err = d.readObject(objects.Bytes(), visit)
		}
	}
	if err == nil {
		err = objects.Err()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(objects.Err(), bufio.ErrTooLong):
		err = fmt.Errorf("the object has more than %d MiB; look for a missing brace", maxLineBytes>>20)
	case errors.Is(objects.Err(), io.ErrUnexpectedEOF) && errors.Is(err, io.ErrUnexpectedEOF): // A compressed file was cut.
		err = ErrCut
	}
	return fmt.Errorf("line %d: %w", s.start, err)
}

func (d *Reader) readObject(text []byte, visit func(*Record) error) error {
	if err := checkSyntax(text); err != nil {
		return err
	}
	object := gjson.ParseBytes(text)
	r, err := d.parseRecord(object)
	if err == nil {
		return visit(r)
	}
	if format := object.Get("export"); format.Exists() {
		return d.readTopic(text, format)
	}
	if m, wrong := members(object, "exported"); wrong == nil && m[0].Exists() {
		count, err := integer("exported", m[0], 64)
		if err != nil || d.OnEnd == nil {
			return err
		}
		return d.OnEnd(count)
	}
	for _, name := range []string{"records", "messages"} {
		if page := object.Get(name); page.IsArray() && !object.Get("value").Exists() {
			return each(page, func(_, element gjson.Result) error {
				r, err := d.parseRecord(element)
				if err != nil {
					return err
				}
				return visit(r)
			})
		}
	}
	if page := object.Get("events"); page.IsArray() {
		return d.readEvents(page, visit)
	}
	if object.Get("id").Exists() && object.Get("type").Exists() && object.Get("source").Exists() {
		return d.readEvents(gjson.Parse("["+object.Raw+"]"), visit)
	}
	return err
}

// readEvents visits the records of the events that 'stela stream read' prints, oldest first.
func (d *Reader) readEvents(page gjson.Result, visit func(*Record) error) error {
	var lines []string
	err := each(page, func(_, event gjson.Result) error {
		line := event.Get("record")
		if !line.IsObject() || !line.Get("offset").Exists() {
			return errors.New("this shows events, without all bytes of their records; copy them with 'stela topic export', or download the topic's records with ?key=KEY")
		}
		lines = append(lines, line.Raw)
		return nil
	})
	if err != nil {
		return err
	}
	if page.Get("0.version").Int() > page.Get("1.version").Int() {
		slices.Reverse(lines)
	}
	for _, line := range lines {
		r, err := d.parseRecord(gjson.Parse(line))
		if err == nil {
			err = visit(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func checkSyntax(text []byte) error {
	switch isText := utf8.Valid(text); {
	case !isText && bytes.Contains(text, []byte(`"tstype":`)): // Converting kcat's output would corrupt records such as Avro.
		return errors.New("the record is not UTF-8, so 'kcat -J' wrote invalid JSON; read the topic with 'stela consume -o json' instead")
	case !isText || bytes.ContainsRune(text, 0):
		return charset.ErrNotUTF8
	case !cloudevents.ValidJSON(text):
		return fmt.Errorf("%w%s", json.Unmarshal(text, &struct{}{}), example)
	}
	return strictjson.CheckCharacters(text)
}

func (d *Reader) readTopic(text []byte, format gjson.Result) error {
	if format.Int() != Format {
		return fmt.Errorf("the export has format %.20s, and this release reads %d; use the release that wrote it", format.Raw, Format)
	}
	m, err := members(gjson.ParseBytes(text), "export", "topic", "partitions", "configs")
	if err != nil || d.OnTopic == nil {
		return err
	}
	partitions, err := integer("partitions", m[2], 32)
	if err != nil || partitions < 1 || m[3].Type != gjson.Null && !m[3].IsObject() {
		return errors.New("the first line of an export needs a positive number as partitions, and an object as configs")
	}
	topic := &Topic{Format: Format, Name: m[1].String(), Partitions: int32(partitions), Configs: map[string]string{}}
	err = each(m[3], func(name, value gjson.Result) error {
		if _, repeated := topic.Configs[name.Str]; repeated {
			return fmt.Errorf("the config %.100q is given twice", name.Str)
		}
		topic.Configs[name.Str] = string(textOf(value))
		return nil
	})
	if err != nil {
		return err
	}
	return d.OnTopic(topic)
}
