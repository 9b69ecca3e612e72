package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/log/record"
)

const (
	importedStream = "person"
	importedEvents = 6
	// keptValue is the value of an event that is uploaded after the erasure.
	keptValue = "kept"
)

// An importedTopic is an event store that is filled as an import does it. Its stream is then erased,
// and the lines of the export are uploaded again.
type importedTopic struct {
	name   string
	events []*placed.Record // Every other one has an id.
}

func (t *importedTopic) secret() string { return "secret of " + t.name }

func (t *importedTopic) eraseAndImport(ctx context.Context, w *Workload, random *rand.Rand) error {
	for i := range int64(importedEvents) {
		event := &placed.Record{Offset: 3*i + random.Int64N(3), Timestamp: 1 + i/3, Key: []byte(importedStream), Value: []byte(t.secret())}
		if i%2 == 0 {
			event.Headers = []record.Header{{Key: []byte("ce_id"), Value: fmt.Append(nil, i)}}
		}
		t.events = append(t.events, event)
	}
	c := w.stela()
	defer c.Close()
	stream := c.Stream(t.name, importedStream)
	topic := client.Topic{Name: t.name, Partitions: 1, Configs: map[string]string{"eventstore.enable": "true", placed.SourceConfig: "import of a file"}}
	return w.withKafka(func(k *kgo.Client) error {
		upload := func(ctx context.Context) error { return t.uploadExport(ctx, w, random) }
		for i, step := range []func(context.Context) error{
			func(ctx context.Context) error { return c.CreateTopics(ctx, topic) },
			func(ctx context.Context) error { return t.fill(ctx, placed.NewWriter(k)) },
			func(ctx context.Context) error { return placed.Open(ctx, k, t.name) },
			func(ctx context.Context) error {
				_, err := stream.Erase(ctx, client.ExpectAny, importedEvents)
				return err
			},
			upload, // The nodes may not have rewritten the events yet.
			func(ctx context.Context) error { return stream.AwaitErasure(ctx, func(client.Erasure) {}) },
			upload,
		} {
			if err := retryCall(ctx, step); err != nil {
				return fmt.Errorf("step %d of the import into %s: %w", i+1, t.name, err)
			}
		}
		return nil
	}, slowRetries())
}

func (t *importedTopic) fill(ctx context.Context, writer *placed.Writer) error {
	found, err := writer.Partitions(ctx, t.name)
	if found[t.name] == nil {
		return errors.Join(placed.ErrGone, err)
	}
	for _, event := range t.events {
		found[t.name][0].Add(event)
	}
	return writer.Flush(ctx, found[t.name]...)
}

// uploadExport sends the whole export and a part of it, also with the offsets of another copy of the
// topic, and an event from before the erasure that the topic never had. The nodes may reject these, but must
// store the new event that follows them.
func (t *importedTopic) uploadExport(ctx context.Context, w *Workload, random *rand.Rand) error {
	var bodies []string
	for _, shift := range []int64{0, 1 + random.Int64N(3), 100} {
		var lines []string
		for _, event := range t.events {
			lines = append(lines, exportedLine(event, shift))
		}
		bodies = append(bodies, strings.Join(lines, ""), strings.Join(slices.DeleteFunc(lines, func(string) bool { return random.IntN(2) == 0 }), ""))
	}
	kept := &placed.Record{Key: []byte(importedStream), Value: []byte(keptValue), Headers: []record.Header{{Key: []byte("ce_id"), Value: []byte("new")}}}
	lost := &placed.Record{Key: kept.Key, Value: []byte(t.secret()), Headers: []record.Header{{Key: []byte("ce_id"), Value: []byte("lost")}}}
	// The new event takes its time from the nodes, whose clocks may differ from this one.
	bodies = append(bodies, exportedLine(lost, 199), strings.Replace(exportedLine(kept, 200), `"timestamp":0,`, "", 1))
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) }}
	defer transport.CloseIdleConnections()
	url := fmt.Sprintf("http://%s/v1/topics/%s/records", w.httpAddresses[random.IntN(len(w.httpAddresses))], t.name)
	for _, body := range bodies {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
		if err != nil {
			return err
		}
		request.Header.Set("Content-Type", "application/jsonl")
		response, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		if _ = response.Body.Close(); response.StatusCode > http.StatusBadRequest {
			return fmt.Errorf("upload: %s", response.Status)
		}
	}
	return nil
}

func exportedLine(event *placed.Record, shift int64) string {
	headers := ""
	for _, h := range event.Headers {
		headers = fmt.Sprintf("%q:%q", h.Key, h.Value)
	}
	return fmt.Sprintf(`{"partition":0,"offset":%d,"timestamp":%d,"key":%q,"value":%q,"headers":{%s}}`+"\n",
		event.Offset+shift, event.Timestamp, event.Key, event.Value, headers)
}

func (t *importedTopic) check(ctx context.Context, c *Cluster) error {
	partitions, err := c.NewWorkload(nil, 0).readPartitions(ctx, t.name, kgo.ReadUncommitted())
	if err != nil {
		return err
	}
	counts := map[string]int{}
	for i, r := range partitions[0].records {
		if counts[string(r.Value)]++; i < importedEvents && r.Offset != t.events[i].Offset {
			return fmt.Errorf("the event at offset %d of %s has moved to %d", t.events[i].Offset, t.name, r.Offset)
		}
	}
	if files := c.filesWith(t.secret()); counts[t.secret()] > 0 || len(files) > 0 {
		return fmt.Errorf("the erased %s is in %d records and in the files %v", t.secret(), counts[t.secret()], files)
	}
	if counts[keptValue] != 1 {
		return fmt.Errorf("topic %s has its new event %d times", t.name, counts[keptValue])
	}
	return nil
}
