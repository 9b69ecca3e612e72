package crossing

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

// keys has the key of each record.
const keys = "ababaabbbb"

// A holder has a position in a topic, or a copy of it.
type holder struct {
	advance func(ctx context.Context, newest string) error // may be nil
	report  func(ctx context.Context) (string, error)
}

type story struct {
	t                *testing.T
	name, database   string
	cluster          *testcluster.Cluster
	target           *testcluster.Cluster // of the holder that runs a link
	ordinary, events *topic
	backedUp         []time.Time // after each reading
	// commit ends the transaction that is open during the change.
	commit func() error
}

type topic struct {
	*story

	name    string
	source  *testcluster.Cluster // where its producers write; another cluster while it is linked
	holders []holder
}

func newStory(t *testing.T, name, database string) *story {
	s := &story{t: t, name: name, database: database}
	s.cluster = testcluster.New(t, 2, "--data-shards", "3", "--segment-bytes", "16MiB", "--retention-check", "1s",
		"-c", "group.initial.rebalance.delay.ms=0")
	c := s.cluster
	c.Size, c.Flags = 1, append(c.Flags, "--raft", c.Raft(1))
	switch name {
	case "upgrade":
		c.Program = filepath.Join(testprogram.Previous(t), "stela")
	case "tiering":
		c.Flags = append(c.Flags, "--tier", s.path("tier"))
	}
	c.StartAll()
	s.target = s.startOtherCluster()
	s.ordinary, s.events = &topic{story: s, name: "ordinary", source: c}, &topic{story: s, name: "events", source: c}
	if name == "promotion" {
		s.ordinary.source = s.startOtherCluster()
	}
	s.createTopics()
	if name == "promotion" {
		testcluster.Run(t, linkConfig("ordinary", s.ordinary.source, c))
		s.ordinary.awaitCopy("")
	}
	for _, p := range s.topics() {
		for _, h := range holders {
			p.holders = append(p.holders, h.attach(p))
		}
	}
	return s
}

func (s *story) topics() []*topic { return []*topic{s.ordinary, s.events} }

func (s *story) path(name string) string { return filepath.Join(s.cluster.Dir, name) }

func (s *story) createTopics() {
	_, err := s.stelaAt(s.ordinary.source, "topic", "create", "ordinary", "-p", "1", "-c", "retention.ms=-1")
	s.check(err)
	s.run("topic", "create", "events", "-p", "1", "-c", "eventstore.enable=true")
}

// tell returns the reports in the order of the holders.
func (s *story) tell(change func(*story)) (ordinary, events []string) {
	for _, digits := range []string{"01", "23"} {
		s.write(digits)
		s.eachHolder(func(ctx context.Context, p *topic, i int) error {
			if p.holders[i].advance == nil {
				return nil
			}
			return p.holders[i].advance(ctx, digits)
		})
		s.backUp()
		if s.name == "loss" && len(s.backedUp) == 1 {
			s.cluster.StopAll()
			s.check(os.CopyFS(s.path("copy"), os.DirFS(s.cluster.Directory(1))))
			s.cluster.StartAll()
		}
	}
	s.write("456")
	s.openTransaction()
	change(s)
	_ = s.commit() // Its holder reports the result.
	s.write("789")
	s.backUp()
	reports := map[*topic][]string{s.ordinary: make([]string, len(holders)), s.events: make([]string, len(holders))}
	s.eachHolder(func(ctx context.Context, p *topic, i int) error {
		report, err := p.holders[i].report(ctx)
		if reports[p][i] = report; err != nil {
			reports[p][i] += ": " + err.Error()
		}
		return nil
	})
	return reports[s.ordinary], reports[s.events]
}

// eachHolder visits the holders concurrently. Two of them change the topic, and therefore come last: a
// redrive may append copies, and the holder of a version appends an event. The link comes first, because it
// accepts the loss of records that all groups have passed.
func (s *story) eachHolder(visit func(context.Context, *topic, int) error) {
	turns := map[string]int{"link": -1, "dead letters": 1, "version": 2}
	for turn := -1; turn <= 2; turn++ {
		var visits sync.WaitGroup
		for _, p := range s.topics() {
			for i, h := range holders {
				if turns[h.name] != turn {
					continue
				}
				visits.Go(func() {
					ctx, cancel := context.WithTimeout(s.t.Context(), testcluster.Timeout)
					defer cancel()
					if err := visit(ctx, p, i); err != nil {
						s.t.Errorf("%s of %s: %v", h.name, p.name, err)
					}
				})
			}
		}
		if visits.Wait(); s.t.Failed() {
			s.t.FailNow()
		}
	}
}

func (s *story) backUp() {
	s.run("backup", "create", s.path("backups"))
	s.backedUp = append(s.backedUp, time.Now())
}

// write puts the last record into the last partition, and the others into the first.
func (s *story) write(digits string) {
	for _, p := range s.topics() {
		kafka := p.producer(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		topics, err := kadm.NewClient(kafka).ListTopics(s.t.Context())
		s.check(err)
		for _, digit := range digits {
			r := p.record(string(keys[digit-'0']), "written", fmt.Sprintf(`{"text":"record-%c"}`, digit))
			if digit == '9' {
				r.Partition = int32(len(topics[p.name].Partitions) - 1)
				// An import refuses a key that has changed its partition within one millisecond.
				r.Timestamp = time.Now().Add(time.Millisecond)
			}
			s.check(kafka.ProduceSync(s.t.Context(), r).FirstErr())
		}
		kafka.Close()
		p.awaitCopy(digits)
	}
}

func (p *topic) record(key, kind, value string) *kgo.Record {
	r := &kgo.Record{Topic: p.name, Key: []byte(key), Value: []byte(value)}
	for name, text := range map[string]string{"ce_specversion": "1.0", "ce_id": rand.Text(), "ce_source": "/story", "ce_type": kind, "content-type": "application/json"} {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(text)})
	}
	return r
}

var recordName = regexp.MustCompile(`record-(\d)`)

// digitsIn returns the numbers of the records in a text, in their order. The last record may have another
// partition, and therefore any place.
func digitsIn[T string | []byte](text T) string {
	var digits []string
	for _, match := range recordName.FindAllStringSubmatch(string(text), -1) {
		digits = append(digits, match[1])
	}
	slices.SortStableFunc(digits, func(a, b string) int { return strings.Count(a, "9") - strings.Count(b, "9") })
	return strings.Join(digits, "")
}

func (s *story) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *story) kafka(options ...kgo.Opt) *kgo.Client { return s.kafkaAt(s.cluster, options...) }

func (s *story) kafkaAt(cluster *testcluster.Cluster, options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(cluster.Kafka(1)), kgo.MetadataMinAge(100*time.Millisecond))...)
	s.check(err)
	return c
}

func (s *story) client() *client.Client {
	c, err := client.New(s.cluster.ClientConfig())
	s.check(err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *story) stela(args ...string) (string, error) { return s.stelaAt(s.cluster, args...) }

func (s *story) stelaAt(cluster *testcluster.Cluster, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), testcluster.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, testprogram.Path("stela"), args...)
	cmd.Env = append(os.Environ(), "STELA_BROKERS="+cluster.Kafka(1), "STELA_HTTP="+cluster.HTTP(1))
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", args[:2], err, exit.Stderr)
	}
	return string(out), err
}

func (s *story) run(args ...string) {
	s.t.Helper()
	_, err := s.stela(args...)
	s.check(err)
}

// contents returns the committed records of a topic.
func (s *story) contents(topic string) (string, error) {
	return s.stela("topic", "export", topic, "--no-wait")
}
