package framework_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

const jobsGroup = "jobs.jobs"

// askNode sends a request to the node's HTTP API.
func (f *fleet) askNode(method, path, body string) (int, string) {
	f.t.Helper()
	transport := &http.Transport{DialContext: f.dial("test", new(atomic.Bool)), DisableKeepAlives: true}
	request, err := http.NewRequestWithContext(f.t.Context(), method, "http://n:9644"+path, strings.NewReader(body))
	succeed(f.t, err)
	request.Header.Set("Content-Type", "application/json")
	response, err := transport.RoundTrip(request)
	succeed(f.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	succeed(f.t, err)
	return response.StatusCode, string(text)
}

func (f *fleet) withAdmin(use func(*kadm.Client)) {
	k, err := kgo.NewClient(kgo.SeedBrokers("n:9092"), kgo.Dialer(f.dial("test", new(atomic.Bool))))
	succeed(f.t, err)
	defer k.Close()
	use(kadm.NewClient(k))
}

// awaitLag waits until the node and Kafka's protocol both show a lag, for the given topics.
func (f *fleet) awaitLag(want int64, topics ...string) {
	f.t.Helper()
	if topics == nil {
		topics = []string{"jobs", "requests"}
	}
	f.withAdmin(func(admin *kadm.Client) {
		f.within(10*time.Second, "the group shows the lag", func() bool {
			var listed struct {
				Groups []struct {
					Lag         int64
					Topics      []string
					DisplayOnly bool
				}
			}
			_, body := f.askNode("GET", "/v1/groups", "")
			succeed(f.t, json.Unmarshal([]byte(body), &listed))
			lags, _ := admin.Lag(f.t.Context(), jobsGroup) // A failure shows no lag, and the node's must agree.
			return len(listed.Groups) == 1 && listed.Groups[0].DisplayOnly && listed.Groups[0].Lag == want &&
				slices.Equal(listed.Groups[0].Topics, topics) && lags[jobsGroup].Lag.Total() == want
		})
	})
}

// announced returns the newest record of an instance in a checkpoint topic, as the console finds it.
func (f *fleet) announced(topic string) (instance checkpoints.Instance) {
	f.t.Helper()
	_, body := f.askNode("GET", "/v1/topics/"+topic+"/records?direction=backward&header=stela-instance&limit=1", "")
	var page struct{ Records []struct{ Offset int64 } }
	if json.Unmarshal([]byte(body), &page) != nil || len(page.Records) == 0 {
		return instance
	}
	at := page.Records[0].Offset
	succeed(f.t, f.log.Replay(f.t.Context(), client.ReplayRequest{
		From: client.Offsets{topic: {at}}, To: client.Offsets{topic: {at + 1}},
		Visit: func(r client.Record) error {
			return json.Unmarshal(r.Value, &checkpoints.Entry{Instance: &instance})
		},
	}))
	return instance
}

func TestGroupShowsTheLagOfAService(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a, b := f.start(), f.start()
		f.divide(a, b)
		f.ask(12)
		f.finish(5*time.Second, a)
		f.awaitLag(0)
		a.kill()
		f.ask(6)
		f.finish(10*time.Second, b)
		b.stop() // The last commit follows the last checkpoint.
		f.ask(5)
		f.awaitLag(5)
		c := f.start()
		f.finish(10*time.Second, c)
		f.awaitLag(0)
		c.kill()
		f.ask(3)
		f.awaitLag(3)
	})
}

// A member of an earlier release commits nothing, and only its checkpoints tell how far it is.
func TestLagCoversAnInstanceThatDoesNotCommit(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a := f.start()
		f.ask(4)
		f.finish(5*time.Second, a)
		f.awaitLag(0)
		var cohort string
		f.withAdmin(func(admin *kadm.Client) {
			groups, err := admin.DescribeGroups(t.Context(), jobsGroup)
			succeed(t, err)
			_, cohort, _ = strings.Cut(groups[jobsGroup].Members[0].ClientID, ".cohort-")
		})
		ctx, leave := context.WithCancel(t.Context())
		var stuck sync.WaitGroup
		defer stuck.Wait()
		defer leave()
		stuck.Go(func() {
			_ = f.log.Share(ctx, client.Membership{Group: jobsGroup, Topic: "jobs", Partitions: 6, Cohort: cohort, Assign: func([]int32) {}})
		})
		f.within(5*time.Second, "it has half", func() bool { return a.Status(ctx).OwnedPartitions == 3 })
		f.ask(7)
		time.Sleep(3 * time.Second)
		f.awaitLag(7)
		leave()
		f.awaitLag(0)
	})
}

func TestParkedInputsAreNoLag(t *testing.T) {
	t.Run("more than a checkpoint lists", func(t *testing.T) {
		withFleet(t, func(t *testing.T, f *fleet) {
			f.divide(f.start(), f.start())
			f.request(1000, 3400, `{"Poison":true}`)
			f.awaitLag(0)
			f.ask(4)
			f.awaitLag(0)
		})
	})
	t.Run("in partitions that other instances skip", func(t *testing.T) {
		withBank(t, func(b *bank) {
			b.alignRequests()
			all := b.spread(divided(b.jobs()), 3)
			b.request(100, 101, `{"Poison":true}`)
			b.ask(24)
			b.awaitEvents(5*time.Second, 4)
			b.awaitLag(0)
			for _, i := range all {
				i.kill()
			}
			b.ask(2)
			b.awaitLag(2)
		})
	})
}

func TestOffsetsOfAServiceCannotBeReset(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		reset := func() (err error) {
			f.withAdmin(func(admin *kadm.Client) {
				err = admin.CommitAllOffsets(t.Context(), jobsGroup, kadm.Offsets{"requests": {0: {Topic: "requests", LeaderEpoch: -1}}})
			})
			return err
		}
		a := f.start()
		f.ask(4)
		f.finish(5*time.Second, a)
		for range 2 { // while it runs, and after its stop
			f.awaitLag(0)
			if err := reset(); !errors.Is(err, kerr.PolicyViolation) {
				t.Errorf("a commit: %v", err)
			}
			f.withAdmin(func(admin *kadm.Client) {
				if _, err := admin.DeleteOffsets(t.Context(), jobsGroup, kadm.TopicsSet{"requests": {0: {}}}); !errors.Is(err, kerr.PolicyViolation) {
					t.Errorf("a deletion: %v", err)
				}
			})
			for _, r := range [][3]string{
				{"GET", "/reset?topic=requests&to=earliest", ""}, {"PUT", "/offsets", `{"topic":"requests","partitions":[{"partition":0,"to":0}]}`},
			} {
				if status, body := f.askNode(r[0], "/v1/groups/"+jobsGroup+r[1], r[2]); status != http.StatusConflict || !strings.Contains(body, "StartAt") {
					t.Errorf("%v: %d %s", r, status, body)
				}
			}
			a.stop()
		}
	})
}

// Before a service has committed, nothing tells the node that the group is one of a service.
func TestMemberReportsAnEarlierReset(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.withAdmin(func(admin *kadm.Client) {
			succeed(t, admin.CommitAllOffsets(t.Context(), jobsGroup, kadm.Offsets{"requests": {0: {Topic: "requests", LeaderEpoch: -1}}}))
		})
		var logged logBuffer
		log, err := client.New(client.Config{Brokers: []string{"n:9092"}, Dial: f.dial("member", new(atomic.Bool)), Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		succeed(t, err)
		defer log.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		succeed(t, log.Share(ctx, client.Membership{
			Group: jobsGroup, Topic: "requests", Partitions: 2, Assign: func([]int32) {}, Progress: func() client.Offsets { return client.Offsets{"requests": {0, 0}} },
		}))
		if strings.Count(logged.String(), "have no effect") != 1 {
			t.Errorf("it has logged %q", logged.String())
		}
	})
}

func TestGroupForgetsARemovedInput(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		succeed(t, f.log.CreateTopics(t.Context(), client.Topic{Name: "other", Partitions: 1}))
		c := f.jobs()
		framework.On(c, "other", "", nil, func(*framework.Decider, job, jobAsked) error { return nil })
		a := f.run(c, vfs.NewMem())
		f.awaitLag(0, "jobs", "other", "requests")
		a.stop()
		f.start()
		f.awaitLag(0)
	})
}

func TestInstancesRecordTheirStatus(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		const topic = "jobs-checkpoints"
		a := f.start()
		f.ask(1)
		f.request(7, 9, `{"Poison":true}`)
		f.within(5*time.Second, "it reports", func() bool {
			i := f.announced(topic)
			return i.State == checkpoints.Ready && i.ParkedInputs == 2 && len(i.Partitions) == 6 && i.Group == jobsGroup && i.Reads["requests"] != nil
		})
		a.stop()
		first := f.announced(topic)
		if first.State != checkpoints.Stopped || first.ParkedInputs != 2 || !first.TimerDueAt.After(time.Now()) {
			t.Errorf("after the stop: %+v", first)
		}

		time.Sleep(time.Hour + time.Minute)
		f.start()
		time.Sleep(5 * time.Second)
		before, err := f.log.EndOffsets(t.Context(), topic)
		succeed(t, err)
		recorded := checkpoints.NewLog()
		_, err = recorded.Load(t.Context(), f.log, topic)
		succeed(t, err)
		if left := recorded.ForgetInstances(time.Now()); len(left) != 2 || strings.HasSuffix(left[0].Forget, first.ID) {
			t.Errorf("the topic has the instances %+v", left)
		}
		time.Sleep(30 * time.Second)
		after, err := f.log.EndOffsets(t.Context(), topic)
		succeed(t, err)
		if written := after.Events() - before.Events(); written < 2 || written > 3 {
			t.Errorf("an idle instance has written %d records in 30 s", written)
		}
	})
}

func TestReadModelRecordsItsPosition(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.start()
		f.ask(3)
		f.awaitEvents(5*time.Second, 4)
		m := framework.NewReadModel[job]("board")
		framework.Project(m, "jobs", "done", nil, func(s *job, _ jobDone) { s.Done++ })
		i := f.run(m, vfs.NewMem())
		f.within(5*time.Second, "it reports", func() bool { return f.announced("board-checkpoints").State == checkpoints.Ready })
		f.ask(2)
		f.awaitEvents(5*time.Second, 4)
		time.Sleep(time.Second)
		i.stop()
		if last := f.announced("board-checkpoints"); last.Offsets.Events() != 20 || last.Group != "" || !slices.Equal(last.Reads["jobs"], []string{"done"}) {
			t.Errorf("got %+v", last)
		}
	})
}
