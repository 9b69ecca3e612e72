package crossing

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

func (s *story) startOtherCluster() *testcluster.Cluster {
	c := testcluster.New(s.t, 1, "--segment-bytes", "16MiB")
	c.StartAll()
	return c
}

func linkConfig(topic string, from, to *testcluster.Cluster) process.Config {
	return process.Config{
		Path: testprogram.Path("stela"),
		Args: []string{"link", "run", "--topics", topic, "--from", from.Kafka(1), "--brokers", to.Kafka(1), "--http", to.HTTP(1)},
	}
}

// producer returns a client of the cluster that accepts the topic's records.
func (p *topic) producer(options ...kgo.Opt) *kgo.Client { return p.kafkaAt(p.source, options...) }

// awaitCopy waits until a linked topic has the newest records.
func (p *topic) awaitCopy(newest string) {
	if p.source == p.cluster {
		return
	}
	p.cluster.Eventually("the copy", func(context.Context) error {
		text, err := p.contents(p.name)
		if got := digitsIn(text); !strings.HasSuffix(got, newest) {
			return errors.Join(fmt.Errorf("it has the records %q, want %s", got, newest), err)
		}
		return err
	})
}

// promote opens the ordinary topic, which a link has filled until now.
func (s *story) promote() {
	s.check(s.commit())
	s.run("link", "promote", "ordinary", "--from", s.ordinary.source.Kafka(1))
	s.ordinary.source = s.cluster
}

// newLink copies the topic to another cluster. If the link stops the topic, the holder cancels the
// copy, as the message says, and copies it anew.
func newLink(p *topic) holder {
	if p == p.events {
		return holder{report: func(context.Context) (string, error) {
			status, err := p.stelaAt(p.target, "link", "status", "--topics", p.name, "--from", p.cluster.Kafka(1))
			if err != nil && strings.Contains(status+err.Error(), "an event store cannot be linked") {
				return "refused", nil
			}
			return status, err
		}}
	}
	return reader(func(ctx context.Context, newest string) (string, error) {
		got, err := p.runLink(ctx, newest)
		if got != "stops" || err != nil {
			return got, err
		}
		_, err = p.stelaAt(p.target, "link", "cancel", p.name)
		anew, failure := p.runLink(ctx, newest)
		return got + ", then " + anew, errors.Join(err, failure)
	})
}

func (p *topic) runLink(ctx context.Context, newest string) (got string, err error) {
	config, output := linkConfig(p.name, p.cluster, p.target), new(testcluster.Output)
	config.Output = output
	link, err := process.Start(config)
	if err != nil {
		return "", err
	}
	defer link.Kill()
	err = testcluster.Poll(ctx, func(context.Context) error {
		text, err := p.stelaAt(p.target, "topic", "export", p.name, "--no-wait")
		switch got = digitsIn(text); {
		case strings.Contains(output.String(), "stela link cancel"):
			got = "stops"
		case strings.Contains(output.String(), "an event store cannot be linked"):
			got = "refused"
		case !strings.HasSuffix(got, newest):
			return errors.Join(fmt.Errorf("the link has logged: %s", output.Tail(3)), err)
		}
		return nil
	})
	return got, err
}
