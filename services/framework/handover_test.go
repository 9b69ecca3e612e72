package framework_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
)

// finishingJobs returns a service whose inputs finish the jobs that commands have asked for, and do
// nothing about others.
func finishingJobs(foldTime time.Duration) *framework.Entity[job] {
	c := framework.NewEntity[job]("jobs")
	framework.Event(c, "asked", func(s *job, _ jobAsked) { time.Sleep(foldTime); s.Asked++ })
	framework.Event(c, "done", func(s *job, _ jobDone) { s.Done++ })
	framework.Command(c, "ask", func(d *framework.Decider, _ job, e jobAsked) error { return d.Append(e) })
	framework.On(c, "requests", "", nil, func(d *framework.Decider, s job, e jobDone) error {
		if s.Asked == 0 {
			return nil
		}
		return d.Append(e)
	})
	return c
}

func TestScaleInputSeesCommandOfAnotherInstance(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		c := finishingJobs(0)
		quick, slow := f.run(c, vfs.NewMem()), f.run(finishingJobs(200*time.Millisecond), vfs.NewMem())
		f.divide(quick, slow)
		time.Sleep(time.Second)
		for n := range 12 {
			in, err := c.NewCommand("ask", fmt.Sprint("job-", n), "", []byte("{}"))
			succeed(t, err)
			_, err = quick.Command(t.Context(), in)
			succeed(t, err)
			f.ask(1)
		}
		f.finish(10*time.Second, quick)
	})
}

// After a recovery, a checkpoint may be ahead of its input topic. It must not become valid again
// when the topic grows.
func TestScaleCheckpointAheadOfTheLogIsReplaced(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a := f.start()
		f.divide(a)
		a.stop()
		ids, err := f.log.TopicIDs(t.Context(), "requests", "jobs")
		succeed(t, err)
		producer, err := f.log.Producer(client.ProducerConfig{})
		succeed(t, err)
		defer producer.Close()
		ahead := map[string]any{"topicIds": ids, "offsets": client.Offsets{"requests": {5, 5}}}
		for partition := range 6 {
			value, err := json.Marshal(map[string]any{"partition": partition, "checkpoint": ahead})
			succeed(t, err)
			succeed(t, producer.Produce(t.Context(), &client.Record{Topic: "jobs-checkpoints", Key: fmt.Append(nil, "checkpoint/", partition), Value: value}))
		}
		b := f.start()
		f.ask(2)
		f.finish(10*time.Second, b)
		b.stop()
		f.ask(30)
		f.finish(10*time.Second, f.run(f.jobs(), b.disk))
	})
}
