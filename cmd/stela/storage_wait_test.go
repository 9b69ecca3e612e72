package main

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestReadersSayWhyTheyWait(t *testing.T) {
	t.Parallel()
	cold := t.TempDir() + "/cold"
	c := newTestCluster(t, 1, "--tier", cold)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.expect(0, "", "topic create t --partitions 1 -c eventstore.enable=true -c remote.storage.enable=true -c local.retention.ms=0 -c segment.ms=1")
	s.expect(0, "", "stream append t k -d 1")
	s.await("tier verify", "slices 1,")
	c.StopAll()
	if err := os.RemoveAll(cold); err != nil {
		t.Fatal(err)
	}
	c.StartAll()
	for _, line := range []string{
		"consume t --from-beginning --exit", "stream read t k", "topic export t",
		"kafka-console-consumer.sh --topic t --from-beginning --bootstrap-server " + c.Kafka(1),
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var problems testcluster.Output
		ended := make(chan int, 1)
		go func() {
			ended <- run(ctx, &cli.Terminal{In: strings.NewReader(""), Out: io.Discard, Err: &problems, Getenv: s.getenv}, strings.Fields(line))
		}()
		testcluster.Eventually(t, line, func(context.Context) error {
			if text := problems.String(); !strings.Contains(text, "waiting: a node cannot use its tier") {
				return errors.New("it has printed: " + text)
			}
			return nil
		})
		cancel()
		<-ended
	}
}

func TestErasingAColdStreamBlamesNothing(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, "--tier", t.TempDir()+"/cold")
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.expect(0, "", "topic create t --partitions 1 -c eventstore.enable=true -c remote.storage.enable=true -c local.retention.ms=0 -c segment.ms=1")
	s.expect(0, "", "stream append t k -d 1")
	s.await("tier verify", "slices 1,")
	var problems testcluster.Output
	terminal := &cli.Terminal{In: strings.NewReader(""), Out: io.Discard, Err: &problems, Getenv: s.getenv}
	if status := run(t.Context(), terminal, strings.Fields("stream erase t k --before end --no-wait")); status != 0 || problems.String() != "" {
		t.Errorf("got the status %d and the note %q", status, problems.String())
	}
}
