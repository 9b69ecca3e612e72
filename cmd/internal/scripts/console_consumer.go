package scripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
)

var consoleConsumerScript = script{
	name: "kafka-console-consumer", summary: "print the records of topics",
	options: slices.Concat(connectionOptions, []option{
		{name: "topic", value: "TOPIC", help: "the topic to read"},
		{name: "include", value: "PATTERN", help: "read all topics that match this regular expression"},
		{name: "whitelist", alias: "include"},
		{name: "partition", value: "NUMBER", help: "read only this partition"},
		{name: "offset", value: "OFFSET", help: "where to start in --partition: earliest, latest (the default) or a number"},
		{name: "from-beginning", help: "start at the first record, unless the group has committed offsets"},
		{name: "group", value: "GROUP", help: "read as a member of this group, and commit what was printed"},
		{name: "max-messages", value: "NUMBER", help: "end after that many records"},
		{name: "timeout-ms", value: "MS", help: "end when no record comes for that long"},
		{name: "isolation-level", value: "LEVEL", help: "read_uncommitted (the default) or read_committed"},
		{name: "formatter-property", value: "NAME=VALUE", help: "how records are printed: print.timestamp, print.key, print.offset, print.epoch, print.partition, print.headers, print.value, key.separator, line.separator, headers.separator, null.literal, key.deserializer, value.deserializer, headers.deserializer"},
		{name: "property", alias: "formatter-property"},
		{name: "formatter-config", value: "FILE", help: "a properties file for the same"},
		{name: "formatter", value: "CLASS", help: "DefaultMessageFormatter or NoOpMessageFormatter"},
		{name: "key-deserializer", value: "CLASS", help: "one of Kafka's own, such as LongDeserializer"},
		{name: "value-deserializer", value: "CLASS", help: "the same for values"},
		{name: "command-property", value: "NAME=VALUE", help: "a setting of the consumer, as in --command-config"},
		{name: "consumer-property", alias: "command-property"},
		{name: "consumer.config", alias: "command-config"},
		{name: "skip-message-on-error", help: noEffect},
		{name: "enable-systest-events", help: noEffect},
	}),
	run: runConsoleConsumer,
}

func runConsoleConsumer(ctx context.Context, c *call) error {
	if c.has("topic") == c.has("include") {
		return command.Usagef("give exactly one of --topic and --include")
	}
	format, err := newRecordFormat(c)
	if err != nil {
		return err
	}
	most, err := c.number("max-messages", -1)
	if err != nil {
		return err
	}
	timeout, err := c.number("timeout-ms", -1)
	if err != nil {
		return err
	}
	settings, err := readProperties(c.text("command-config"), c.texts("command-property"))
	if err != nil {
		return err
	}
	settings.setFrom(c, map[string]string{"group": "group.id", "isolation-level": "isolation.level"})
	options, err := c.consumerOptions(settings)
	if err != nil {
		return err
	}
	cl, err := c.connect(ctx, settings, append(options, kgo.WithLogger(&command.StorageWait{Out: c.err}))...)
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	if err := c.checkTopic(ctx, cl); err != nil {
		return err
	}
	command.SurviveClosedOutput()
	printed, err := c.printRecords(ctx, cl, format, most, time.Duration(timeout)*time.Millisecond)
	if command.IsClosedOutput(err) {
		err = nil
	}
	if settings.commits() {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), command.ResponseTimeout)
		defer cancel()
		err = cmp.Or(err, cl.CommitMarkedOffsets(last))
	}
	fmt.Fprintf(c.err, "Processed a total of %d messages\n", printed)
	return err
}

// checkTopic says that a topic does not exist yet, for which the client would wait silently.
func (c *call) checkTopic(ctx context.Context, cl *kgo.Client) error {
	name := c.text("topic")
	if name == "" {
		return nil
	}
	details, err := kadm.NewClient(cl).ListTopicsWithInternal(ctx, name)
	if err != nil {
		return fmt.Errorf("topic %s: %w", name, err)
	}
	partition, _ := strconv.ParseInt(c.text("partition"), 10, 32) // consumerOptions has checked it
	_, exists := details[name].Partitions[int32(partition)]
	switch err := details[name].Err; {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		fmt.Fprintf(c.err, "WARN: topic %s does not exist, waiting for it\n", name)
	case err != nil:
		return fmt.Errorf("topic %s: %w", name, err)
	case c.has("partition") && !exists:
		return command.WithHint(fmt.Errorf("topic %s has no partition %d", name, partition), "see which it has with kafka-topics.sh --describe")
	}
	return nil
}

// consumerOptions returns the options for what to read and from where on.
func (c *call) consumerOptions(settings properties) ([]kgo.Opt, error) {
	var start kgo.Offset
	reset := cmp.Or(settings["auto.offset.reset"], map[bool]string{true: "earliest", false: "latest"}[c.has("from-beginning")])
	switch reset {
	case "earliest":
		start = kgo.NewOffset().AtStart()
	case "latest":
		if c.has("from-beginning") {
			return nil, command.Usagef("--from-beginning and auto.offset.reset=latest contradict each other; remove one")
		}
		start = kgo.NewOffset().AtEnd()
	default:
		return nil, command.Usagef("auto.offset.reset is %q; use earliest or latest", reset)
	}
	// Markers of transactions are committed too, so that a group at the end has no lag.
	options := []kgo.Opt{kgo.ConsumeResetOffset(start), kgo.FetchMaxWait(500 * time.Millisecond), kgo.KeepControlRecords()}
	switch level := cmp.Or(settings["isolation.level"], "read_uncommitted"); level {
	case "read_uncommitted":
	case "read_committed":
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	default:
		return nil, command.Usagef("--isolation-level is %q; use read_committed or read_uncommitted", level)
	}
	group := settings["group.id"]
	if c.has("partition") {
		if group != "" || !c.has("topic") {
			return nil, command.Usagef("--partition needs --topic, and no --group")
		}
		partition, err := strconv.ParseInt(c.text("partition"), 10, 32)
		if err != nil || partition < 0 {
			return nil, command.Usagef("--partition is %q; give a number", c.text("partition"))
		}
		if start, err = c.startOffset(start); err != nil {
			return nil, err
		}
		return append(options, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{c.text("topic"): {int32(partition): start}})), nil
	}
	if c.has("offset") {
		return nil, command.Usagef("--offset needs --partition")
	}
	if c.has("include") {
		pattern, err := namePattern(c.text("include"))
		if err != nil {
			return nil, err
		}
		options = append(options, kgo.ConsumeRegex(), kgo.ConsumeTopics(pattern.String()))
	} else {
		options = append(options, kgo.ConsumeTopics(c.text("topic")))
	}
	if group == "" {
		return options, nil
	}
	member, err := settings.member(reset == "latest")
	return append(options, member...), err
}

func (c *call) startOffset(otherwise kgo.Offset) (kgo.Offset, error) {
	switch text := strings.ToLower(c.text("offset")); text {
	case "":
		return otherwise, nil
	case "earliest":
		return kgo.NewOffset().AtStart(), nil
	case "latest":
		return kgo.NewOffset().AtEnd(), nil
	default:
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return otherwise, command.Usagef("--offset is %q; give earliest, latest or a number", text)
		}
		return kgo.NewOffset().At(n), nil
	}
}

// printRecords prints until there are as many as wanted, or none comes for the timeout. Negative: no limit.
func (c *call) printRecords(ctx context.Context, cl *kgo.Client, format *recordFormat, most int64, timeout time.Duration) (printed int64, err error) {
	for most < 0 || printed < most {
		poll, cancel := ctx, func() {}
		if timeout >= 0 {
			poll, cancel = context.WithTimeout(ctx, timeout)
		}
		atOnce := 10_000
		if most >= 0 {
			atOnce = int(min(int64(atOnce), most-printed))
		}
		fetches := cl.PollRecords(poll, atOnce)
		cancel()
		for _, failed := range fetches.Errors() {
			switch {
			case ctx.Err() != nil, errors.Is(failed.Err, context.DeadlineExceeded) && poll.Err() != nil:
				return printed, nil //nolint:nilerr // it was to end then
			default:
				return printed, fmt.Errorf("read %s partition %d: %w", failed.Topic, failed.Partition, failed.Err)
			}
		}
		n, err := c.printAndMark(cl, format, fetches.Records())
		if printed += n; err != nil {
			return printed, err
		}
		cl.AllowRebalance()
	}
	return printed, nil
}

// printAndMark prints records, and marks those to be committed that have reached the output.
func (c *call) printAndMark(cl *kgo.Client, format *recordFormat, records []*kgo.Record) (printed int64, err error) {
	for i, r := range records {
		if r.Attrs.IsControl() {
			continue
		}
		if err = format.write(c.data, r); err != nil {
			records = records[:i]
			break
		}
		printed++
	}
	if err := flush(c.out); err != nil {
		return 0, err
	}
	cl.MarkCommitRecords(records...)
	return printed, err
}

// A recordFormat prints records as Kafka's DefaultMessageFormatter does.
type recordFormat struct {
	none                                                       bool // prints nothing
	timestamp, partition, offset, delivery, epoch              bool
	headers, key, value                                        bool
	keySeparator, lineSeparator, headersSeparator, nullLiteral string
	decodeKey, decodeValue, decodeHeader                       decoder
}

func newRecordFormat(c *call) (*recordFormat, error) {
	p, err := readProperties(c.text("formatter-config"), c.texts("formatter-property"))
	if err != nil {
		return nil, err
	}
	or := func(name, otherwise string) string {
		if text, ok := p[name]; ok {
			return text
		}
		return otherwise
	}
	f := &recordFormat{
		timestamp: p.isTrue("print.timestamp"), partition: p.isTrue("print.partition"), offset: p.isTrue("print.offset"), delivery: p.isTrue("print.delivery"),
		epoch: p.isTrue("print.epoch"), headers: p.isTrue("print.headers"), key: p.isTrue("print.key"), value: strings.EqualFold(or("print.value", "true"), "true"),
		keySeparator: or("key.separator", "\t"), lineSeparator: or("line.separator", "\n"), headersSeparator: or("headers.separator", ","), nullLiteral: or("null.literal", "null"),
	}
	switch class := className(c.text("formatter")); class {
	case "", "DefaultMessageFormatter":
	case "NoOpMessageFormatter":
		f.none = true
	default:
		return nil, command.Usagef("--formatter is %s, but Java classes cannot be used; see --formatter-property", class)
	}
	for _, d := range []struct {
		to    *decoder
		class string
	}{
		{&f.decodeKey, cmp.Or(p["key.deserializer"], c.text("key-deserializer"))},
		{&f.decodeValue, cmp.Or(p["value.deserializer"], c.text("value-deserializer"))},
		{&f.decodeHeader, p["headers.deserializer"]},
	} {
		if *d.to, err = newDecoder(d.class); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// className returns the name of a Java class without its package.
func className(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

func (f *recordFormat) write(w io.Writer, r *kgo.Record) error {
	if f.none {
		return nil
	}
	var fields []string
	add := func(wanted bool, text string) {
		if wanted {
			fields = append(fields, text)
		}
	}
	kind := "CreateTime"
	if r.Attrs.TimestampType() == 1 {
		kind = "LogAppendTime"
	}
	add(f.timestamp, fmt.Sprintf("%s:%d", kind, r.Timestamp.UnixMilli()))
	add(f.partition, fmt.Sprintf("Partition:%d", r.Partition))
	add(f.offset, fmt.Sprintf("Offset:%d", r.Offset))
	add(f.delivery, "Delivery:NOT_PRESENT")
	add(f.epoch, fmt.Sprintf("Epoch:%d", r.LeaderEpoch))
	if f.headers {
		var all []string
		for _, h := range r.Headers {
			text, err := f.text(f.decodeHeader, h.Value)
			if err != nil {
				return err
			}
			all = append(all, h.Key+":"+text)
		}
		add(true, cmp.Or(strings.Join(all, f.headersSeparator), "NO_HEADERS"))
	}
	for _, part := range []struct {
		wanted bool
		decode decoder
		data   []byte
	}{{f.key, f.decodeKey, r.Key}, {f.value, f.decodeValue, r.Value}} {
		if part.wanted {
			text, err := f.text(part.decode, part.data)
			if err != nil {
				return fmt.Errorf("%s partition %d offset %d: %w", r.Topic, r.Partition, r.Offset, err)
			}
			fields = append(fields, text)
		}
	}
	if len(fields) == 0 {
		return nil
	}
	_, err := io.WriteString(w, strings.Join(fields, f.keySeparator)+f.lineSeparator)
	return err
}

func (f *recordFormat) text(decode decoder, data []byte) (string, error) {
	if data == nil {
		return f.nullLiteral, nil
	}
	return decode(data)
}
