package scripts

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
)

var consoleProducerScript = script{
	name: "kafka-console-producer", summary: "send each line of the standard input as a record",
	options: slices.Concat(connectionOptions, []option{
		{name: "broker-list", alias: "bootstrap-server"},
		{name: "topic", value: "TOPIC", help: "the topic to send to"},
		{name: "sync", help: "wait for each record"},
		{name: "compression-codec", value: "[CODEC]", help: "none, gzip (the default without a value), snappy, lz4 or zstd"},
		{name: "request-required-acks", value: "ACKS", help: "all or -1, 1, or 0"},
		{name: "timeout", value: "MS", help: "how long to wait for more records, as linger.ms"},
		{name: "reader-property", value: "NAME=VALUE", help: "how lines are read: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator, null.marker, ignore.error"},
		{name: "property", alias: "reader-property"},
		{name: "reader-config", value: "FILE", help: "a properties file for the same"},
		{name: "command-property", value: "NAME=VALUE", help: "a setting of the producer, as in --command-config"},
		{name: "producer-property", alias: "command-property"},
		{name: "producer.config", alias: "command-config"},
		{name: "line-reader", value: "CLASS", refusal: "Java classes cannot be used; see --reader-property"},
		{name: "batch-size", value: "BYTES", help: noEffect},
		{name: "message-send-max-retries", value: "NUMBER", help: noEffect},
		{name: "retry-backoff-ms", value: "MS", help: noEffect},
		{name: "request-timeout-ms", value: "MS", help: noEffect},
		{name: "metadata-expiry-ms", value: "MS", help: noEffect},
		{name: "max-block-ms", value: "MS", help: noEffect},
		{name: "max-memory-bytes", value: "BYTES", help: noEffect},
		{name: "max-partition-memory-bytes", value: "BYTES", help: noEffect},
		{name: "socket-buffer-size", value: "BYTES", help: noEffect},
	}),
	run: runConsoleProducer,
}

func runConsoleProducer(ctx context.Context, c *call) error {
	if err := c.require("topic"); err != nil {
		return err
	}
	lines, err := newLineReader(c, interruptible(ctx, charset.NewReader(c.in)))
	if err != nil {
		return err
	}
	settings, err := readProperties(c.text("command-config"), c.texts("command-property"))
	if err != nil {
		return err
	}
	settings.setFrom(c, map[string]string{"request-required-acks": "acks", "timeout": "linger.ms"})
	if c.has("compression-codec") {
		settings["compression.type"] = cmp.Or(c.text("compression-codec"), "gzip")
	}
	options, err := settings.producer()
	if err != nil {
		return err
	}
	cl, err := c.connect(ctx, settings, append(options, kgo.DefaultProduceTopic(c.text("topic")))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	return c.sendLines(ctx, cl, lines)
}

// interruptible returns a reader that fails when ctx ends, also while in has nothing to read.
func interruptible(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	go func() { // ends with the input, or with the process
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	return r
}

// setFrom takes settings from options, which have precedence.
func (p properties) setFrom(c *call, names map[string]string) {
	for option, name := range names {
		if c.has(option) {
			p[name] = c.text(option)
		}
	}
}

func (c *call) sendLines(ctx context.Context, cl *kgo.Client, lines *lineReader) error {
	ctx, cancel := command.SendingContext(ctx)
	defer cancel()
	var mu sync.Mutex
	var failure error
	done := func(r *kgo.Record, err error) {
		if errors.Is(err, kerr.InvalidRecord) && r.Key == nil {
			err = command.WithHint(err, "a compacted topic needs keys; see parse.key of --reader-property")
		}
		if errors.Is(err, kerr.MessageTooLarge) {
			err = command.WithHint(err, "raise max.request.size with --command-property, and check the topic's max.message.bytes")
		}
		mu.Lock()
		defer mu.Unlock()
		failure = cmp.Or(failure, err)
	}
	prompt := command.IsTerminal(c.in)
	var readError error
	for {
		if prompt {
			fmt.Fprint(c.err, ">")
		}
		var r *kgo.Record
		if r, readError = lines.next(); r == nil || readError != nil {
			break
		}
		if c.has("sync") {
			done(r, cl.ProduceSync(ctx, r).FirstErr())
			continue
		}
		cl.Produce(ctx, r, done)
	}
	flushed := cl.Flush(ctx)
	mu.Lock()
	defer mu.Unlock()
	if err := cmp.Or(failure, flushed); errors.Is(err, context.Canceled) {
		return command.WithHint(errors.New("interrupted before all records were acknowledged"), "the last ones may or may not be stored")
	} else if err != nil {
		return fmt.Errorf("send to %s: %w", c.text("topic"), err)
	}
	return readError
}

// producer returns the options for a producer's settings, as far as they matter here.
func (p properties) producer() ([]kgo.Opt, error) {
	options := []kgo.Opt{kgo.AllowAutoTopicCreation()}
	codec, err := command.Compression("the compression", cmp.Or(p["compression.type"], "none"))
	if err != nil {
		return nil, err
	}
	options = append(options, kgo.ProducerBatchCompression(codec))
	switch acks := cmp.Or(p["acks"], "all"); acks {
	case "all", "-1":
	case "1":
		options = append(options, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "0":
		options = append(options, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	default:
		return nil, command.Usagef("acks is %q; use all, 1 or 0", acks)
	}
	for name, set := range map[string]func(int) kgo.Opt{
		"linger.ms":           func(n int) kgo.Opt { return kgo.ProducerLinger(time.Duration(n) * time.Millisecond) },
		"delivery.timeout.ms": func(n int) kgo.Opt { return kgo.RecordDeliveryTimeout(time.Duration(n) * time.Millisecond) },
		"max.request.size":    func(n int) kgo.Opt { return kgo.ProducerBatchMaxBytes(int32(n)) },
	} {
		if p[name] == "" {
			continue
		}
		n, err := strconv.ParseInt(p[name], 10, 32)
		if err != nil || n < 0 {
			return nil, command.Usagef("%s is %q; give a number", name, p[name])
		}
		options = append(options, set(int(n)))
	}
	return options, nil
}

// A lineReader makes records of lines, by the same settings as Kafka's LineMessageReader.
type lineReader struct {
	rest string // what follows a carriage return in the last line that was read

	in                     *bufio.Reader
	number                 int
	parseKey, parseHeaders bool
	ignoreError            bool
	keySeparator           string
	headersDelimiter       string // after the headers
	headersSeparator       string // between them
	headerKeySeparator     string
	nullMarker             string
	hasNullMarker          bool
}

func newLineReader(c *call, in io.Reader) (*lineReader, error) {
	p, err := readProperties(c.text("reader-config"), c.texts("reader-property"))
	if err != nil {
		return nil, err
	}
	r := &lineReader{
		in: bufio.NewReader(in), parseKey: p.isTrue("parse.key"), parseHeaders: p.isTrue("parse.headers"), ignoreError: p.isTrue("ignore.error"),
		keySeparator: cmp.Or(p["key.separator"], "\t"), headersDelimiter: cmp.Or(p["headers.delimiter"], "\t"),
		headersSeparator: cmp.Or(p["headers.separator"], ","), headerKeySeparator: cmp.Or(p["headers.key.separator"], ":"),
	}
	r.nullMarker, r.hasNullMarker = p["null.marker"]
	separators := []string{r.headersDelimiter, r.headersSeparator, r.headerKeySeparator}
	if slices.Sort(separators); len(slices.Compact(separators)) < 3 {
		return nil, command.Usagef("headers.delimiter, headers.separator and headers.key.separator must differ")
	}
	return r, nil
}

func (p properties) isTrue(name string) bool {
	return strings.EqualFold(strings.TrimSpace(p[name]), "true")
}

// readLine also ends a line at a carriage return, as Java does.
func (r *lineReader) readLine() (line string, err error) {
	if r.rest == "" || r.rest == "\n" {
		if r.rest, err = r.in.ReadString('\n'); r.rest != "" && errors.Is(err, io.EOF) {
			err = nil
		}
	}
	line, r.rest, _ = strings.Cut(r.rest, "\r")
	return line, err
}

// next returns the record of the next line, nil at the end.
func (r *lineReader) next() (*kgo.Record, error) {
	line, err := r.readLine()
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return nil, err
	}
	r.number++
	line = strings.TrimSuffix(line, "\n")
	record := &kgo.Record{}
	if r.parseHeaders {
		headers, rest, ok := strings.Cut(line, r.headersDelimiter)
		switch {
		case ok:
			line = rest
			if record.Headers, err = r.headers(headers); err != nil {
				return nil, err
			}
		case !r.ignoreError:
			return nil, fmt.Errorf("no headers delimiter found on line number %d: '%s'; set headers.delimiter with --reader-property", r.number, line)
		}
	}
	if r.parseKey {
		key, rest, ok := strings.Cut(line, r.keySeparator)
		switch {
		case ok:
			line = rest
			record.Key = r.bytes(key)
		case !r.ignoreError:
			return nil, fmt.Errorf("no key separator found on line number %d: '%s'; set key.separator with --reader-property", r.number, line)
		}
	}
	record.Value = r.bytes(line)
	return record, nil
}

// bytes returns a key or value, nil for the null marker.
func (r *lineReader) bytes(text string) []byte {
	if r.hasNullMarker && text == r.nullMarker {
		return nil
	}
	return []byte(text)
}

func (r *lineReader) headers(text string) ([]kgo.RecordHeader, error) {
	if text == "" || r.hasNullMarker && text == r.nullMarker {
		return nil, nil
	}
	var headers []kgo.RecordHeader
	for pair := range strings.SplitSeq(text, r.headersSeparator) {
		key, value, ok := strings.Cut(pair, r.headerKeySeparator)
		if !ok && !r.ignoreError {
			return nil, fmt.Errorf("no header key separator found in pair '%s' on line number %d; set headers.key.separator with --reader-property", pair, r.number)
		}
		header := kgo.RecordHeader{Key: key}
		if ok {
			header.Value = r.bytes(value)
		}
		headers = append(headers, header)
	}
	return headers, nil
}
