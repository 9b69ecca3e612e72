package framework_test

import (
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/services/framework"
)

// replaceOwnTopic stands for a deletion, and a restore from a backup that has no events.
func (f *fleet) replaceOwnTopic(whileDeleted func()) {
	kafka, err := kgo.NewClient(kgo.SeedBrokers("n:9092"), kgo.Dialer(f.dial("test", new(atomic.Bool))))
	succeed(f.t, err)
	defer kafka.Close()
	own := f.jobs().Topics()[0]
	_, err = kadm.NewClient(kafka).DeleteTopic(f.t.Context(), own.Name)
	whileDeleted()
	succeed(f.t, errors.Join(err, f.log.CreateTopics(f.t.Context(), own)))
}

// startOrRefusal returns why a new instance has exited, or "".
func (f *fleet) startOrRefusal() string {
	i := f.start()
	time.Sleep(10 * time.Second)
	if err := i.failure.Swap(nil); err != nil {
		return (*err).Error()
	}
	succeed(f.t, i.Ready())
	i.stop()
	return ""
}

func TestRestoredTopicAfterTheLastInstance(t *testing.T) {
	const short, unknown = "at least %d events, and now has 0", "may lack the last ones"
	decide := func(f *fleet) { f.ask(1); time.Sleep(jobCallTime / 2) }
	for name, test := range map[string]struct {
		end     func(f *fleet, a, b *jobInstance)
		refusal string
	}{
		"running":                {func(*fleet, *jobInstance, *jobInstance) {}, unknown},
		"stopped":                {func(_ *fleet, a, b *jobInstance) { a.stop(); b.stop() }, unknown},
		"stopped after an event": {func(f *fleet, a, b *jobInstance) { decide(f); a.kill(); b.stop() }, short},
		"crashed after an event": {func(f *fleet, a, b *jobInstance) { decide(f); a.kill(); b.kill() }, unknown},
		"crashed after a stop":   {func(f *fleet, a, b *jobInstance) { a.stop(); decide(f); b.kill() }, unknown},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				a, b := f.start(), f.start()
				time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(16100 * time.Millisecond))) // This is just after a checkpoint.
				test.end(f, a, b)
				// The stop finishes the job's call if that instance happens to own the stream.
				end, err := f.log.EndOffsets(t.Context(), f.jobs().Topics()[0].Name)
				succeed(t, err)
				counted := strings.NewReplacer("%d", strconv.FormatInt(end.Events(), 10)).Replace
				f.replaceOwnTopic(func() { time.Sleep(5 * time.Second); a.stop(); b.stop() })
				got := f.startOrRefusal()
				if !strings.Contains(got, counted(test.refusal)) {
					t.Fatalf("got the refusal %q, want %q", got, test.refusal)
				}
				if test.refusal == unknown {
					f.confirmLength(got)
				} else if err := f.confirmRestore(); err == nil || !strings.Contains(err.Error(), counted(short)) {
					t.Errorf("confirming a topic that is too short: %v", err)
				}
			})
		})
	}
}

func (f *fleet) confirmRestore() error {
	_, err := framework.ConfirmRestore(f.t.Context(), f.log, f.jobs().Definition())
	return err
}

// confirmLength follows the advice in a refusal.
func (f *fleet) confirmLength(refusal string) {
	if !strings.Contains(refusal, "confirm-restore --topic "+f.jobs().Definition().Topic) {
		f.t.Fatalf("no command in %q", refusal)
	}
	succeed(f.t, f.confirmRestore())
	succeed(f.t, f.confirmRestore()) // A script may repeat it.
	if got := f.startOrRefusal(); got != "" {
		f.t.Errorf("after the confirmation: %s", got)
	}
	f.replaceOwnTopic(func() {})
	if f.startOrRefusal() == "" {
		f.t.Error("the confirmation also counts for the next topic")
	}
}
