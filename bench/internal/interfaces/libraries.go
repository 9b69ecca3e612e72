package interfaces

import (
	"bufio"
	"context"
	"crypto/rand"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/stela-db/stela/client"
)

// A driver is a program that uses the client of another language. It lives as long as its site, so that a cell pays
// neither for the runtime's start nor, after the first trial, for its compiler. For each line "OPERATION TOPIC NAME COUNT"
// it does what site.operate does, and prints the number of items.
type driver struct {
	cmd       *exec.Cmd
	in        io.WriteCloser
	out       *bufio.Scanner
	complaint strings.Builder
}

//go:embed drivers
var driverSources embed.FS

const golang = "Go"

// runtimes has the program and the file of each driver. They run in the benchmark's working
// directory and environment, which decide whether they find their clients.
var runtimes = map[string][]string{
	"Python":     {"python3", "driver.py"},
	"TypeScript": {"node", "driver.cjs"},
	"Java":       {"java", "Driver.java"},
}

// ErrNotInstalled marks the cells whose program is missing.
var ErrNotInstalled = errors.New("not installed")

func (s *site) driver(language string) (*driver, error) {
	if d := s.drivers[language]; d != nil {
		return d, nil
	}
	program, file := runtimes[language][0], runtimes[language][1]
	source, err := driverSources.ReadFile("drivers/" + file)
	if err := errors.Join(err, os.WriteFile(s.path(file), source, 0o644)); err != nil {
		return nil, err
	}
	d := &driver{cmd: exec.Command(program, s.path(file), s.node.HTTP, s.texts["value"])}
	d.cmd.Stderr = &d.complaint
	in, inErr := d.cmd.StdinPipe() // It is closed when this process ends, and then the driver ends too.
	out, outErr := d.cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	d.in, d.out = in, bufio.NewScanner(out)
	if err := d.cmd.Start(); err != nil {
		return nil, fmt.Errorf("%s is %w", program, ErrNotInstalled)
	}
	if !d.out.Scan() { // A driver prints a line when it has loaded its client.
		d.close()
		return nil, fmt.Errorf("the client for %s is %w", language, ErrNotInstalled)
	}
	s.drivers[language] = d
	return d, nil
}

func (d *driver) close() {
	_, _ = d.cmd.Process.Kill(), d.cmd.Wait() // It may have ended already.
}

func (d *driver) operate(ctx context.Context, words []string) (int, error) {
	defer context.AfterFunc(ctx, func() { _ = d.cmd.Process.Kill() })()
	if _, err := fmt.Fprintln(d.in, strings.Join(words, " ")); err != nil || !d.out.Scan() {
		d.close()
		return 0, fmt.Errorf("the driver has ended: %.500s", d.complaint.String())
	}
	return strconv.Atoi(d.out.Text())
}

// library runs an operation, as in "read ledger long $events", with the client of a language.
func library(language, line string) action {
	return func(s *site, ctx context.Context) error {
		operate, words := s.operate, strings.Fields(s.expand(line))
		if language != golang {
			d, err := s.driver(language)
			if err != nil {
				return err
			}
			operate = d.operate
		}
		done, err := operate(ctx, words)
		if count, _ := strconv.Atoi(words[3]); err == nil && done < count {
			return fmt.Errorf("%s has got only %d items", line, done)
		}
		return err
	}
}

// libraries returns a cell for each language. Go is compared with the baseline, and the others with Go. The first
// of two lines is a preparation.
func libraries(name, items, baseline string, lines ...string) []cell {
	var cells []cell
	for _, language := range []string{golang, "Python", "TypeScript", "Java"} {
		if language == "Java" && (strings.HasPrefix(lines[0], "send") || strings.HasPrefix(lines[0], "work")) {
			continue // Java's programs use Kafka's client for queues.
		}
		actions := []action{library(language, "start - - 0")}
		for _, line := range lines {
			actions = append(actions, library(language, line))
		}
		cells = append(cells, cell{language + ": " + name, items, baseline, "", last(actions...)})
		baseline = cells[0].name
	}
	return cells
}

// operate runs an operation with the Go client, and returns the number of items.
func (s *site) operate(ctx context.Context, words []string) (done int, err error) {
	operation, topic, name := words[0], words[1], words[2]
	count, err := strconv.Atoi(words[3])
	stream := s.library.Stream(topic, name)
	switch operation {
	case "append":
		for ; done < count && err == nil; done++ {
			_, err = stream.Append(ctx, client.ExpectNone+client.Expected(done), s.newEvents(1)...)
		}
	case "fill":
		for ; done < count && err == nil; done += 100 {
			_, err = stream.Append(ctx, client.ExpectAny, s.newEvents(100)...)
		}
	case "handle":
		decide := func([]client.Event) ([]client.Event, error) {
			return []client.Event{{Type: "placed", Source: "/bench", Data: s.values[0]}}, nil
		}
		for ; done < count && err == nil; done++ {
			_, err = stream.Handle(ctx, client.Command{ID: rand.Text(), Decide: decide})
		}
	case "read":
		var events []client.Event
		events, err = stream.All(ctx)
		done = len(events)
	case "query":
		var page client.EventPage
		page, err = s.library.ReadQuery(ctx, topic, client.Query{{Tags: []string{name}}})
		done = len(page.Events)
	case "subscribe":
		for page, err := range s.library.Subscribe(ctx, topic, client.TopicSubscription{}) {
			if done += len(page.Events); err != nil || done >= count {
				return done, err
			}
		}
	case "send":
		for ; done < count && err == nil; done++ {
			_, err = s.producer.Send(ctx, client.Job{Topic: topic, Value: s.values[0]})
		}
	case "work":
		return s.work(ctx, topic, name, count)
	}
	return done, err
}

func (s *site) newEvents(count int) []client.Event {
	events := make([]client.Event, count)
	for i := range events {
		events[i] = client.Event{ID: rand.Text(), Type: "placed", Source: "/bench", Data: s.values[0]}
	}
	return events
}

func (s *site) work(ctx context.Context, topic, queue string, count int) (int, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var done atomic.Int64
	err := s.library.Queue(queue).Work(ctx, client.WorkerConfig{Topic: topic}, func(context.Context, *client.Message) error {
		if done.Add(1) == int64(count) {
			stop()
		}
		return nil
	})
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	return int(done.Load()), err
}

func (s *site) produceWithGo(ctx context.Context) error {
	records, topic := make([]*client.Record, len(s.values)), s.expand("w$run")
	for i, value := range s.values {
		records[i] = &client.Record{Topic: topic, Key: []byte(s.keys[i]), Value: value}
	}
	return s.producer.Produce(ctx, records...)
}

func (s *site) replayWithGo(ctx context.Context) error {
	end, err := s.library.EndOffsets(ctx, "plain")
	if err != nil {
		return err
	}
	return s.library.Replay(ctx, client.ReplayRequest{To: end, Visit: func(client.Record) error { return s.responses.WriteByte('\n') }})
}

func (s *site) listWithGo(ctx context.Context) error {
	for _, err := range s.library.Streams(ctx, "store", "") {
		if err != nil {
			return err
		}
		s.responses.WriteByte('\n')
	}
	return nil
}
