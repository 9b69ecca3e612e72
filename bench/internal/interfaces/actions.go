package interfaces

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/process"
)

// An action does something on a site. The texts from which actions are made may have the site's variables.
type action func(*site, context.Context) error

// steps runs actions one after the other.
func steps(actions ...action) action {
	return func(s *site, ctx context.Context) error {
		for _, a := range actions {
			if err := a(s, ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// last is like steps, but only the last action is measured.
func last(actions ...action) action {
	start := func(s *site, _ context.Context) error { s.startMeter(); return nil }
	return steps(slices.Insert(actions, len(actions)-1, start)...)
}

// each repeats actions as often as the named count says.
func each(count string, actions ...action) action {
	return func(s *site, ctx context.Context) error {
		for i := range s.counts[count] {
			s.counts["i"] = i
			if err := steps(actions...)(s, ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// often is for actions that are too short to time singly.
func often(actions ...action) action { return each("requests", actions...) }

// outputFile gets the output of commands. With a pipe, this process would spend time on reading it.
const outputFile = "output"

// stela runs a command of that program. A last word such as "<file" names its input.
func stela(line string) action {
	return func(s *site, ctx context.Context) error {
		return s.command(ctx, s.Stela, line, "STELA_BROKERS="+s.node.Kafka, "STELA_HTTP="+s.node.HTTP)
	}
}

func (s *site) command(ctx context.Context, path, line string, environment ...string) error {
	line, input, hasInput := strings.Cut(line, " <")
	words := strings.Fields(line)
	for i := range words {
		words[i] = s.expand(words[i])
	}
	output, err := os.Create(s.path(outputFile))
	if err != nil {
		return err
	}
	defer output.Close()
	var complaint strings.Builder
	cmd := exec.CommandContext(ctx, path, words...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.node.Dir, append(process.Environment(), environment...), output, &complaint
	if hasInput {
		file, err := os.Open(s.path(input))
		if err != nil {
			return err
		}
		defer file.Close()
		cmd.Stdin = file
	}
	s.hasPrinted = true
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %.300s", line, err, strings.TrimSpace(complaint.String()))
	}
	return nil
}

// request sends a request. A target that is only a path goes to the node, and headers have the form "Name: value".
func (s *site) request(ctx context.Context, method, target, body string, headers ...string) (*http.Response, error) {
	if strings.HasPrefix(target, "/") {
		target = s.node.HTTP + target
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	for _, header := range headers {
		name, value, _ := strings.Cut(s.expand(header), ": ")
		request.Header.Set(name, value)
	}
	response, err := s.web.Do(request)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		problem, _ := io.ReadAll(response.Body) // The status is enough if the body is lost.
		return nil, fmt.Errorf("%s %s: %s: %.300s", method, target, response.Status, bytes.TrimSpace(problem))
	}
	return response, err
}

// call adds the body of a request's response to the site's responses, and returns it with the header.
func (s *site) call(ctx context.Context, method, target, body string, headers ...string) ([]byte, http.Header, error) {
	response, err := s.request(ctx, method, target, body, headers...)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	start := s.responses.Len()
	_, err = s.responses.ReadFrom(response.Body)
	return s.responses.Bytes()[start:], response.Header, err
}

// send makes one request, such as "PUT /v1/queues/mail".
func send(route, body string, headers ...string) action {
	method, target, _ := strings.Cut(route, " ")
	return func(s *site, ctx context.Context) error {
		_, _, err := s.call(ctx, method, s.expand(target), s.expand(body), headers...)
		return err
	}
}

func get(target string) action { return send("GET "+target, "") }

// page makes the requests with which the console opens a page, often.
func page(targets ...string) action {
	var requests []action
	for _, target := range targets {
		requests = append(requests, get("/console"+target))
	}
	return often(requests...)
}

// pages gets a target and follows the header Link to the end.
func pages(first string, headers ...string) action {
	return follow(first, headers, func(_ []byte, header http.Header) string {
		_, link, _ := strings.Cut(header.Get("Link"), "?")
		query, _, _ := strings.Cut(link, ">")
		return query
	})
}

// cursors is pages for the console and the services, which send a cursor instead of a link.
func cursors(first string, headers ...string) action {
	return follow(first, headers, func(body []byte, header http.Header) string {
		page := struct{ Next string }{header.Get("Cursor")}
		if header.Get("Remaining") == "0" || page.Next == "" && (json.Unmarshal(body, &page) != nil || page.Next == "") {
			return ""
		}
		_, query, _ := strings.Cut(first, "?")
		return query + "&after=" + page.Next
	})
}

func follow(first string, headers []string, nextQuery func([]byte, http.Header) string) action {
	return func(s *site, ctx context.Context) error {
		path, query, _ := strings.Cut(s.expand(first), "?")
		for {
			body, header, err := s.call(ctx, http.MethodGet, path+"?"+query, "", headers...)
			if query = nextQuery(body, header); err != nil || query == "" {
				return err
			}
		}
	}
}

// batchRecords is the number of records or events in a request that writes many.
const batchRecords = 1000

// upload posts all records in batches. The format frames a batch's items, which item writes and separator joins.
func upload(target, format, separator string, item func(s *site, i int) string, headers ...string) action {
	return func(s *site, ctx context.Context) error {
		var bodies []string
		for first := 0; first < len(s.values); first += batchRecords {
			var items []string
			for i := first; i < min(first+batchRecords, len(s.values)); i++ {
				items = append(items, item(s, i))
			}
			bodies = append(bodies, fmt.Sprintf(format, strings.Join(items, separator)))
		}
		s.startMeter()
		for _, body := range bodies {
			if _, _, err := s.call(ctx, http.MethodPost, s.expand(target), body, headers...); err != nil {
				return err
			}
		}
		return nil
	}
}

func recordLine(s *site, i int) string {
	return fmt.Sprintf(`{"key":%q,"value":%s}`, s.keys[i], s.values[i])
}

func plainEvent(s *site, i int) string {
	return fmt.Sprintf(`{"specversion":"1.0","id":"%d","type":"placed","source":"/bench","data":%s}`, i, s.values[i])
}

// taggedEvent has a tag that all events share, one of every hundredth, one of ten events, and two common ones that never meet.
func taggedEvent(s *site, i int) string {
	return fmt.Sprintf(`{"partitionkey":%q,"tags":"all,course:%d,student:%d,a:%d,b:%d",%s`, s.keys[i], i%100, i/10, i%2, 1-i%2, plainEvent(s, i)[1:])
}

const acceptEvents = "Accept: text/event-stream"

// subscribe reads server-sent events until it has the named count. With the count "", it leaves the subscription open.
func subscribe(target, count string) action {
	return func(s *site, ctx context.Context) error {
		response, err := s.request(ctx, http.MethodGet, s.expand(target), "", acceptEvents) //nolint:bodyclose // The end of ctx closes it.
		if err != nil {
			return err
		}
		lines := bufio.NewScanner(response.Body)
		for missing := s.counts[count]; missing > 0; {
			if !lines.Scan() {
				return cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
			}
			missing -= bytes.Count(lines.Bytes(), []byte(customer))
		}
		return nil
	}
}

// drain receives and accepts the jobs of a queue over HTTP, in hundreds.
func (s *site) drain(ctx context.Context) error {
	queue := s.expand("/v1/topics/jobs/queues/q$run")
	for missing := s.counts["jobs"]; missing > 0; {
		var received struct {
			Messages []struct{ Receipt json.RawMessage }
		}
		body, _, err := s.call(ctx, http.MethodPost, queue+"/receive?limit=100&wait=5", "")
		if err := cmp.Or(err, json.Unmarshal(body, &received)); err != nil {
			return err
		}
		var receipts []string
		for _, message := range received.Messages {
			receipts = append(receipts, string(message.Receipt))
		}
		if _, _, err := s.call(ctx, http.MethodPost, queue+"/acknowledge", `{"accept":[`+strings.Join(receipts, ",")+`]}`); err != nil {
			return err
		}
		missing -= len(receipts)
	}
	return nil
}
