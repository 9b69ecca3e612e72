package simtest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

const (
	// The events of scatteredTopic lie between the records of paddingTopic, which keep their segment alive.
	scatteredTopic  = "scattered"
	paddingTopic    = "padding"
	scatteredEvents = 20
)

// gatheredRuns returns how many runs the nodes that respond have gathered since their last start.
func (w *Workload) gatheredRuns(ctx context.Context) (runs int) {
	c := w.webClient(nil)
	defer c.CloseIdleConnections()
	for _, address := range w.httpAddresses {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
		if err != nil {
			panic("BUG: " + err.Error())
		}
		response, err := c.Do(request)
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			if text, found := strings.CutPrefix(lines.Text(), "stela_gathered_runs_total "); found {
				count, _ := strconv.ParseFloat(text, 64) // The drill fails if it stays 0.
				runs += int(count)
			}
		}
		response.Body.Close()
	}
	return runs
}

func scatteredPerson(number int) *person {
	return &person{stream: fmt.Sprintf("scattered-%02d", number)}
}

// eraseGathered erases gathered events one by one, so that each erasure has to find an original that
// the earlier ones have spared. Before the last one, the copies move to the tier.
func (d *drillRun) eraseGathered(ctx context.Context) error {
	c := d.run.work.stela()
	defer c.Close()
	erase := func(number int) func(context.Context) error {
		return func(ctx context.Context) error {
			p := scatteredPerson(number)
			stream := c.Stream(scatteredTopic, p.stream)
			if _, err := stream.Erase(ctx, client.ExpectAny, 1); err != nil {
				return err
			}
			if err := stream.AwaitErasure(ctx, func(client.Erasure) {}); err != nil {
				return err
			}
			p.erasedAt = time.Now()
			return p.checkDisks(d.cluster)
		}
	}
	if err := inTurn(ctx, d.scatter, erase(0), erase(1), erase(2), erase(3), d.tierScattered, erase(4)); err != nil {
		return err
	}
	const erased = 5 // Each erasure has added a marker.
	return d.run.work.readRange(ctx, scatteredTopic, 0, scatteredEvents+erased, func(r *kgo.Record) error {
		kept := r.Offset >= erased && r.Offset < scatteredEvents
		if strings.Contains(string(r.Value), scatteredPerson(int(r.Offset)).secret()) != kept {
			return fmt.Errorf("the gathered offset %d holds %q", r.Offset, r.Value)
		}
		return nil
	})
}

// scatter writes one event for each person, and waits until they are gathered.
func (d *drillRun) scatter(ctx context.Context) error {
	w, c := d.run.work, d.run.work.stela()
	defer c.Close()
	before := w.gatheredRuns(ctx)
	err := c.CreateTopics(ctx, client.Topic{Name: paddingTopic, Partitions: 1},
		client.Topic{Name: scatteredTopic, Partitions: 1, Configs: map[string]string{"eventstore.enable": "true"}})
	if err != nil {
		return err
	}
	return w.withKafka(func(k *kgo.Client) error {
		for number := range scatteredEvents {
			p := scatteredPerson(number)
			event := &kgo.Record{Topic: scatteredTopic, Key: []byte(p.stream), Value: fmt.Appendf(nil, "[%[1]q,%[1]q]", p.secret())}
			if err := k.ProduceSync(ctx, event, &kgo.Record{Topic: paddingTopic, Value: make([]byte, 32<<10)}).FirstErr(); err != nil {
				return err
			}
		}
		time.Sleep(time.Minute)
		if gathered := w.gatheredRuns(ctx) - before; gathered < scatteredEvents {
			return fmt.Errorf("%d of %d scattered events were gathered", gathered, scatteredEvents)
		}
		return nil
	})
}

func (d *drillRun) tierScattered(ctx context.Context) error {
	return d.run.work.withKafka(func(c *kgo.Client) (err error) {
		for _, config := range [][2]string{{"segment.ms", "1"}, {"remote.storage.enable", "true"}, {"local.retention.ms", "0"}} {
			err = errors.Join(err, retry(ctx, func() error { return setConfig(ctx, kadm.NewClient(c), scatteredTopic, config[0], config[1]) }))
		}
		time.Sleep(2 * coldWithin)
		if err == nil && len(scatteredPerson(scatteredEvents-1).slices(d.cluster)) == 0 {
			return errors.New("the gathered events stay local")
		}
		return err
	})
}
