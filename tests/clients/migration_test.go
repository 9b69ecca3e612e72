package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// mirrorMaker is the release of MirrorMaker 2 that is tested.
const mirrorMaker = "4.4.0"

// A site is one of the two clusters of a migration.
type site struct {
	name    string // in MirrorMaker's settings
	options []kgo.Opt
	admin   *kadm.Client
}

func newSite(t *testing.T, name string, options ...kgo.Opt) *site {
	t.Helper()
	return &site{name: name, options: options, admin: kadm.NewClient(franz(t, options...))}
}

// with returns the options for a client of the cluster.
func (s *site) with(options ...kgo.Opt) []kgo.Opt { return slices.Concat(s.options, options) }

// A migration is the state of TestMigration.
type migration struct {
	*application
	page         *manual
	libraries    string // MirrorMaker's class path
	stopConsumer func()
}

// TestMigration moves a running producer and consumer group from a secured Kafka to a secured Stela
// and back, with the settings and commands of the manual.
func TestMigration(t *testing.T) {
	longTest(t)
	covers(t, "Kafka "+newestKafka+" as a link's source", "TLS with JKS and PKCS12 stores, client certificates, PLAIN, SCRAM and ACLs")
	covers(t, "MirrorMaker "+mirrorMaker, "moving topics, their configs and a consumer group from Stela to Kafka "+newestKafka+", with TLS and a login")
	m := &migration{application: newApplication(), libraries: javaLibraries(t, "mirror-"+mirrorMaker)}
	ctx, cancel := context.WithTimeout(t.Context(), 2*smokeTimeout)
	t.Cleanup(cancel)
	c := startSecuredCluster(t)
	broker := startSecuredKafka(ctx, t, c, append(quickKafka, "log.retention.hours=1000")...)
	kafka, stela := broker.site, newSite(t, "stela", kgo.SeedBrokers(c.Brokers()...), kgo.DialTLSConfig(c.tls(t, "admin")))
	m.page = readMigrationPage(t, migrationPage, broker, c)

	for topic, configs := range map[string]map[string]*string{
		ordersTopic: {"retention.ms": new("2592000000"), "min.insync.replicas": new("1")},
		ledgerTopic: {"compression.type": new("zstd"), "message.timestamp.type": new("CreateTime")},
	} {
		if _, err := kafka.admin.CreateTopic(ctx, partitionsEach, 1, configs, topic); err != nil {
			t.Fatal(err)
		}
	}
	m.stopConsumer = m.consume(ctx, t, kafka)

	m.page.run(t, "stela user set")
	broker.checkLogins(t, m.page)
	m.link(ctx, t, broker, stela, c.file("ca.pem"))
	awaitTopics(ctx, t, stela, forbidden, ledgerTopic, ordersTopic)

	events := 0
	for _, record := range m.written[topicPartition{ledgerTopic, m.homes["acct-1"]}] {
		if strings.HasPrefix(record, "acct-1=") {
			events++
		}
	}
	// The type of an event that has no ce_type is "record".
	if out := m.page.run(t, "eventstore.enable"); strings.Count(out, " record ") != events {
		t.Errorf("the stream does not have %d events:\n%s", events, out)
	}

	m.page = readMigrationPage(t, returnPage, broker, c)
	m.page.run(t, "stela user set")
	m.page.run(t, "--delete --group")
	awaitTopics(ctx, t, kafka)
	// The test's Kafka has only one broker.
	settings := strings.ReplaceAll(m.page.block(t, "clusters ="), "replication.factor = 3", "replication.factor = 1") + m.page.block(t, "security.protocol")
	m.move(ctx, t, stela, kafka, settings, "3000000", map[string]map[string]string{
		ordersTopic: {"retention.ms": "2592000000", "max.message.bytes": "3000000"},
		ledgerTopic: {"compression.type": "zstd", "cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"},
	})
	if out := m.page.run(t, "--describe --group"); !strings.Contains(out, ordersTopic) {
		t.Errorf("the group has no offsets on Kafka:\n%s", out)
	}
	m.checkPositions(t, m.page.run(t, "stela topic describe"))
	m.page.run(t, `stela\.checkpoints`)
	awaitTopics(ctx, t, kafka, forbidden, ledgerTopic, ordersTopic)
	awaitTopics(ctx, t, stela, forbidden, ledgerTopic, ordersTopic)

	m.write(ctx, t, franz(t, kafka.options...), 300, ordersTopic, ledgerTopic)
	await(ctx, t, "the group reads the new records", m.hasReadAll)
	m.stopConsumer()
	m.checkReceived(t, kafka, m.mostRepeats(t))
	m.checkCopy(ctx, t, kafka)
}

// readMigrationPage returns the page with the two clusters' addresses. Its commands find stela and
// the scripts on their path, and log in to Stela as its administrator.
func readMigrationPage(t *testing.T, file string, kafka *securedKafka, c *securedCluster) *manual {
	t.Helper()
	page := readManual(t, file, "kafka-1:9092", kafka.plain, "kafka-1:9093", kafka.passwords, "a:9092,b:9092,c:9092", bootstrap(c.Cluster),
		"/etc/kafka", kafka.stores, "client.properties", filepath.Join(kafka.stores, "client.properties"),
		"/etc/stela/ca.pem", c.file("ca.pem"), `password="..."`, `password="`+migrationPassword+`"`)
	programs, certificates := t.TempDir(), t.TempDir()
	command(t, nil, "", binary, "kafka-scripts", "install", programs)
	if err := errors.Join(
		os.Symlink(binary, filepath.Join(programs, "stela")),
		os.Symlink(c.file("ca.pem"), filepath.Join(certificates, "ca.pem")),
		os.Symlink(c.file("client-admin.pem"), filepath.Join(certificates, "client.pem")),
	); err != nil {
		t.Fatal(err)
	}
	page.input = migrationPassword + "\n"
	page.env = []string{
		"PATH=" + programs + string(os.PathListSeparator) + os.Getenv("PATH"),
		"STELA_BROKERS=" + bootstrap(c.Cluster), "STELA_HTTP=" + c.HTTP(1), "STELA_CERTS=" + certificates,
	}
	return page
}

// link moves the application to Stela as the user link, after it has called off a first attempt.
func (m *migration) link(ctx context.Context, t *testing.T, kafka *securedKafka, stela *site, authority string) {
	t.Helper()
	page, producer := *m.page, franz(t, kafka.options...)
	defer producer.Close()
	page.env = append(slices.Clone(page.env), "STELA_CERTS="+kafka.stores, "STELA_USER=link", "STELA_PASSWORD="+migrationPassword)
	noError(t, os.Symlink(authority, filepath.Join(kafka.stores, "ca.pem")))
	noError(t, os.WriteFile(filepath.Join(kafka.stores, "client.properties"), []byte(page.block(t, "bootstrap.servers")), 0o600))
	m.transact(ctx, t, kafka.site)
	m.write(ctx, t, producer, 3000, ordersTopic, ledgerTopic)
	await(ctx, t, "the group keeps up", m.hasReadAll)
	if out := page.run(t, "--dry-run"); !regexp.MustCompile(`(?s)orders +unlinked.*KiB.*fits +yes.*ACLs`).MatchString(out) {
		t.Errorf("the dry run prints:\n%s", out)
	}
	start := func(status string) *process.Process {
		running, _ := testcluster.Run(t, process.Config{Path: "bash", Args: []string{"-c", "exec " + page.block(t, "--rate")}, Env: page.env})
		await(ctx, t, "the status matches "+status, func() error {
			if out, err := try(t, page.env, "", "bash", "-c", page.block(t, "link status")); err != nil || !regexp.MustCompile(status).MatchString(out) {
				return errors.Join(err, errors.New(out))
			}
			return nil
		})
		return running
	}
	testcluster.Stop(t, start(`billing +active +0`))
	page.run(t, "link cancel")
	awaitTopics(ctx, t, stela, forbidden)

	m.stopConsumer()
	m.checkReceived(t, kafka.site, 0)
	var running *process.Process
	m.writeDuring(ctx, t, producer, func() { running = start(`billing +equal`) })
	m.stopConsumer = m.consume(ctx, t, stela)
	m.write(ctx, t, producer, 300, ordersTopic, ledgerTopic)
	page.run(t, "link promote")
	await(ctx, t, "the group reads through the link", m.hasReadAll)
	m.stopConsumer()
	m.checkReceived(t, stela, 0)
	m.stopConsumer = m.consume(ctx, t, stela)
	testcluster.Stop(t, running)
}

// mostRepeats returns how many records of a partition the page allows a group to read again.
func (m *migration) mostRepeats(t *testing.T) int {
	t.Helper()
	return m.page.number(t, `repeats at most (\d+) records per partition`)
}

// move runs the application in one cluster, and then takes steps 1 to 5 of the page. While the
// mirror runs, it sets the orders' max.message.bytes to maxBytes. The copies must get configs.
func (m *migration) move(ctx context.Context, t *testing.T, from, to *site, settings, maxBytes string, configs map[string]map[string]string) {
	t.Helper()
	producer := franz(t, from.options...)
	defer producer.Close()
	m.transact(ctx, t, from)
	m.write(ctx, t, producer, 3000, ordersTopic, ledgerTopic)

	file := filepath.Join(t.TempDir(), "mirror.properties")
	// Without these two lines, MirrorMaker spends seconds on searching its libraries for plugins.
	settings += "plugin.discovery = service_load\n" + to.name + ".plugin.discovery = service_load\n"
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	mirror := startJava(t, m.libraries, []string{"JAVA_TOOL_OPTIONS=-Xmx512m -Dorg.slf4j.simpleLogger.defaultLogLevel=warn"},
		"org.apache.kafka.connect.mirror.MirrorMaker", file)
	m.writeDuring(ctx, t, producer, func() {
		await(ctx, t, "the mirror translates the group's offsets", func() error {
			_, err := committedOffsets(ctx, to)
			return err
		})
		change := []kadm.AlterConfig{{Name: "max.message.bytes", Value: &maxBytes}}
		if _, err := from.admin.AlterTopicConfigs(ctx, change, ordersTopic); err != nil {
			t.Fatal(err)
		}
		await(ctx, t, "the topics' configs arrive", func() error { return hasConfigs(ctx, to, configs) })
	})
	// A copy has no gaps, so its offsets are indexes into what was written.
	await(ctx, t, "a group at the end of idle partitions would repeat nothing", func() error {
		return isNear(ctx, to, 0, func(p topicPartition) int { return len(m.written[p]) })
	})

	// The group gets well beyond that exact translation, and stops between two of the records that
	// MirrorMaker remembers, while the producer goes on.
	m.write(ctx, t, producer, 900, ordersTopic, ledgerTopic)
	m.awaitMirror(ctx, t, from, to)
	m.write(ctx, t, producer, 15, ordersTopic, ledgerTopic)
	await(ctx, t, "the group keeps up", m.hasReadAll)
	m.stopConsumer()
	m.write(ctx, t, producer, 15, ordersTopic, ledgerTopic)
	mostRepeats := m.mostRepeats(t)
	m.checkReceived(t, from, mostRepeats)
	await(ctx, t, "the group's last offsets are translated", func() error {
		return isNear(ctx, to, mostRepeats, func(p topicPartition) int { return m.position[p] })
	})
	m.stopConsumer = m.consume(ctx, t, to)
	m.write(ctx, t, producer, 300, ordersTopic, ledgerTopic)
	await(ctx, t, "the group reads through the mirror", m.hasReadAll)

	m.write(ctx, t, producer, 300, ordersTopic, ledgerTopic)
	m.awaitMirror(ctx, t, from, to)
	mirror.stop(t)
	m.checkCopy(ctx, t, to)
}

// awaitMirror waits until the mirror's saved positions are those of the producer's last records.
func (m *migration) awaitMirror(ctx context.Context, t *testing.T, from, to *site) {
	t.Helper()
	cl := franz(t, to.with(kgo.ConsumeTopics("mm2-offsets."+from.name+".internal"))...)
	defer cl.Close()
	for copied := map[topicPartition]int64{}; !maps.Equal(copied, m.lastOffset); {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("the mirror is at %v, and the producer at %v: %v", copied, m.lastOffset, err)
		}
		for _, r := range fetches.Records() {
			var connector string
			var source struct {
				Topic     string `json:"topic"`
				Partition int32  `json:"partition"`
				Offset    int64  `json:"offset"`
			}
			if err := errors.Join(json.Unmarshal(r.Key, &[]any{&connector, &source}), json.Unmarshal(r.Value, &source)); err != nil {
				t.Fatal(err)
			}
			if connector == "MirrorSourceConnector" {
				copied[topicPartition{source.Topic, source.Partition}] = source.Offset
			}
		}
	}
}

// checkPositions checks that the page's commands have printed the source's end offset and the
// mirror's position just before it.
func (m *migration) checkPositions(t *testing.T, out string) {
	t.Helper()
	last := m.lastOffset[topicPartition{ordersTopic, 0}]
	want := fmt.Sprintf(`(?s)\b%d\b.*"partition":0,"topic":"orders"}]\s{"offset":%d}`, last+1, last)
	if !regexp.MustCompile(want).MatchString(out) {
		t.Errorf("the output of the commands does not match %s:\n%s", want, out)
	}
}

// committedOffsets returns the group's offsets in a cluster, or an error if a partition has none.
func committedOffsets(ctx context.Context, s *site) (map[topicPartition]int, error) {
	response, err := s.admin.FetchOffsets(ctx, billingGroup)
	if err = errors.Join(err, response.Error()); err != nil {
		return nil, err
	}
	offsets := map[topicPartition]int{}
	response.Each(func(o kadm.OffsetResponse) { offsets[topicPartition{o.Topic, o.Partition}] = int(o.At) })
	if len(offsets) != 2*partitionsEach {
		return nil, fmt.Errorf("%s has only the offsets %v", s.name, offsets)
	}
	return offsets, nil
}

// isNear returns an error if an offset of the group is beyond its position, or too far before it.
func isNear(ctx context.Context, s *site, distance int, position func(topicPartition) int) error {
	offsets, err := committedOffsets(ctx, s)
	for p, offset := range offsets {
		if want := position(p); offset > want || offset < want-distance {
			return fmt.Errorf("%v: the offset is %d, and the group is at %d", p, offset, want)
		}
	}
	return err
}

// hasConfigs returns an error unless the topics set exactly the given configs.
func hasConfigs(ctx context.Context, s *site, want map[string]map[string]string) error {
	topics, err := s.admin.DescribeTopicConfigs(ctx, slices.Collect(maps.Keys(want))...)
	for _, topic := range topics {
		set := map[string]string{}
		for _, config := range topic.Configs {
			if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
				set[config.Key] = config.MaybeValue()
			}
		}
		if !maps.Equal(set, want[topic.Name]) {
			return errors.Join(topic.Err, fmt.Errorf("%s sets %v, want %v", topic.Name, set, want[topic.Name]))
		}
	}
	return err
}

// awaitTopics waits until a cluster has exactly the given topics, apart from its internal ones.
func awaitTopics(ctx context.Context, t *testing.T, s *site, want ...string) {
	t.Helper()
	await(ctx, t, "the topics of "+s.name, func() error {
		topics, err := s.admin.ListTopics(ctx)
		got := slices.DeleteFunc(topics.Names(), func(name string) bool { return strings.HasPrefix(name, "__") })
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return err
	})
}

// await ends the test unless a check succeeds in time, since each step builds on the previous one.
func await(ctx context.Context, t *testing.T, what string, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, smokeTimeout/2)
	defer cancel()
	if err := testcluster.Poll(ctx, func(context.Context) error { return check() }); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}
