package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/schemas/evolution"
	"github.com/stela-db/stela/log/record"
)

// A memoryLog is a topic that several registries can share.
type memoryLog struct {
	mu      sync.Mutex // guards the fields below
	records []Record   // by offset; those without a key are gaps
	topic   record.TopicID
	lineage history.Lineage
	closed  string
	noLead  bool
}

func (l *memoryLog) CheckOn(context.Context) error { return nil }
func (l *memoryLog) WhyClosed() string             { return l.closed }
func (l *memoryLog) Lineage() history.Lineage      { return l.lineage }

func (l *memoryLog) Applied() (record.TopicID, record.Offset, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.topic, record.Offset(len(l.records)), nil
}

func (l *memoryLog) CatchUp(context.Context) error {
	if l.noLead {
		return apierr.ErrLeaderNotAvailable
	}
	return nil
}

func (l *memoryLog) Scan(_ context.Context, _ record.TopicID, from, to record.Offset, visit func(record.Offset, []byte, []byte)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for offset := from; offset < to; offset++ {
		if r := l.records[offset]; r.Key != nil {
			visit(offset, r.Key, r.Value)
		}
	}
	return nil
}

func (l *memoryLog) Append(_ context.Context, _ record.TopicID, end record.Offset, records []Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if end != record.Offset(len(l.records)) {
		return apierr.ErrVersionConflict
	}
	l.records = append(l.records, records...)
	return nil
}

// compact keeps the last record of each key, unless that is a tombstone.
func (l *memoryLog) compact() {
	seen := map[string]bool{}
	for i, r := range slices.Backward(l.records) {
		if seen[string(r.Key)] || r.Value == nil {
			l.records[i] = Record{}
		}
		seen[string(r.Key)] = true
	}
}

// write adds the records of another registry, as pairs of a key and a value. An empty value is a tombstone.
func (l *memoryLog) write(pairs ...string) {
	for pair := range slices.Chunk(pairs, 2) {
		r := Record{Key: []byte(pair[0])}
		if pair[1] != "" {
			r.Value = []byte(pair[1])
		}
		l.records = append(l.records, r)
	}
}

// A testNode is a registry with a client that may do everything.
type testNode struct {
	t        testing.TB
	registry *Registry
	client   *http.Client
}

func newNode(t testing.TB, log Log) *testNode {
	r := New(Config{Log: log, Parse: evolution.Parse, Logger: slog.New(slog.DiscardHandler), Metrics: metrics.NewRegistry()})
	return &testNode{t, r, &http.Client{Transport: transport{r, Routes(), node{}}}}
}

// call sends a request such as "GET /subjects". A third word is the User-Agent.
func (n *testNode) call(line, body string) string {
	method, path, _ := strings.Cut(line, " ")
	path, agent, _ := strings.Cut(path, " ")
	request, err := http.NewRequestWithContext(n.t.Context(), method, "http://registry"+path, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	request.Header.Set("User-Agent", agent)
	response, err := n.client.Do(request)
	if err != nil {
		n.t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return string(text)
}

// A step is a request and a part of its response.
type step struct{ request, body, want string }

func (n *testNode) run(steps ...step) {
	n.t.Helper()
	for _, s := range steps {
		got := n.call(s.request, s.body)
		if !strings.Contains(got, s.want) || strings.Contains(got, "error_code") && s.want == "" {
			n.t.Fatalf("%s %s: %s, want %s", s.request, s.body, got, s.want)
		}
	}
}

// register returns the id of a schema.
func (n *testNode) register(subject, text string) (int32, error) {
	var result registered
	response := n.call("POST /subjects/"+subject+"/versions", with(text))
	if json.Unmarshal([]byte(response), &result); result.ID == 0 {
		return 0, errors.New(response)
	}
	return result.ID, nil
}

// with returns the body of a request with a schema and further members.
func with(text string, members ...string) string {
	return "{" + strings.Join(append(members, fmt.Sprintf(`"schema":%q`, text)), ",") + "}"
}

// avro returns a record whose fields are integers. A name that ends in a question mark has a default.
func avro(names ...string) string {
	fields := make([]string, len(names))
	for i, name := range names {
		if name, optional := strings.CutSuffix(name, "?"); optional {
			fields[i] = fmt.Sprintf(`{"name":%q,"type":"int","default":0}`, name)
		} else {
			fields[i] = fmt.Sprintf(`{"name":%q,"type":"int"}`, name)
		}
	}
	return `{"type":"record","name":"R","fields":[` + strings.Join(fields, ",") + "]}"
}

func code(number int) string { return fmt.Sprintf(`"error_code":%d,`, number) }
