package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindLink.
const (
	partSmallLink = "link, small backlog"
	partLink      = "link"
	partMirror    = "MirrorMaker 2"
	partPromote   = "promote"
)

const (
	promotedPartitions = 1000
	copyPollInterval   = 50 * time.Millisecond
)

// A migration copies topics from one Kafka broker, each time to a new cluster of Stela.
type migration struct {
	*run
	kafka  *clusterInstance
	mirror string // the directory of MirrorMaker's libraries
}

// A copyProgram returns the command that copies a topic to a cluster.
type copyProgram func(target *clusterInstance, topic string) (process.Config, error)

func (r *run) migrate(ctx context.Context) error {
	i := slices.IndexFunc(r.Peers, func(p *Peer) bool { return p.Name == peerKafka })
	if i < 0 {
		return r.fail("", "it copies from Kafka; add kafka to --peers")
	}
	m := &migration{run: r, mirror: filepath.Join(r.Peers[i].System.(*Kafka).Dir, "..", "mirror", "libs")}
	if _, err := os.Stat(m.mirror); err != nil {
		return fmt.Errorf("MirrorMaker is not installed (%s): %w", installPeers, err)
	}
	written := r.config
	written.Nodes++ // Kafka has the records too.
	err := r.checkSpace(written)
	if err == nil {
		m.kafka, err = r.prepare(ctx, r.Peers[i], 1)
	}
	if err != nil {
		return err
	}
	defer m.kafka.close()
	if _, err := m.kafka.startAll(ctx); err != nil {
		return err
	}
	for topic, bytes := range map[string]int64{"small": r.config.DataBytes / 10, "large": r.config.DataBytes} {
		fill := *r
		fill.config.DataBytes = bytes
		if err := fill.prefill(ctx, m.kafka, r.spec(topic, r.config, 1)); err != nil {
			return err
		}
	}
	for _, part := range []struct {
		name, topic string
		program     copyProgram
	}{{partSmallLink, "small", m.link}, {partLink, "large", m.link}, {partMirror, "large", m.mirrorMaker}} {
		err := m.copy(ctx, part.name, part.topic, part.program, func(_ *clusterInstance, copied measurement) error { return r.report(copied) })
		if err != nil {
			return err
		}
	}
	return m.promote(ctx)
}

func (m *migration) linkArguments(verb string, target *clusterInstance, rest ...string) []string {
	return append([]string{"link", verb, "--from", m.kafka.Brokers[0], "--brokers", strings.Join(target.Brokers, ",")}, rest...)
}

func (m *migration) link(target *clusterInstance, topic string) (process.Config, error) {
	return process.Config{Path: target.Nodes[0].Command.Path, Args: m.linkArguments("run", target, "--topics", topic)}, nil
}

// mirrorSettings give MirrorMaker the link's guarantees where it can have them, and large batches.
const mirrorSettings = `clusters = kafka, stela
kafka.bootstrap.servers = %s
stela.bootstrap.servers = %s
topics = %s
kafka->stela.enabled = true
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
tasks.max = 2
kafka.consumer.isolation.level = read_committed
kafka.consumer.receive.buffer.bytes = -1
stela.producer.enable.idempotence = true
stela.producer.batch.size = 262144
stela.producer.linger.ms = 20
stela.producer.send.buffer.bytes = -1
offset-syncs.topic.location = target
emit.heartbeats.enabled = false
sync.topic.acls.enabled = false
replication.factor = 3
plugin.discovery = service_load
stela.plugin.discovery = service_load
`

func (m *migration) mirrorMaker(target *clusterInstance, topic string) (process.Config, error) {
	file := filepath.Join(target.dir, "mirror.properties")
	program := []string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(m.mirror, "*"), "org.apache.kafka.connect.mirror.MirrorMaker", file}
	return process.Config{Path: m.kafka.Nodes[0].Command.Path, Args: slices.Concat(heapFlags, virtualMachineFlags, program)},
		os.WriteFile(file, fmt.Appendf(nil, mirrorSettings, m.kafka.Brokers[0], strings.Join(target.Brokers, ","), topic), 0o644)
}

// copy lets a program copy a topic, and calls caughtUp while it still runs.
func (m *migration) copy(ctx context.Context, part, topic string, program copyProgram, caughtUp func(*clusterInstance, measurement) error) error {
	target, err := m.startOwnCluster(ctx, withoutRecentCache)
	if err != nil {
		return err
	}
	defer target.close()
	config, err := program(target, topic)
	if err = errors.Join(err, m.waitForIdleDisk(ctx)); err != nil {
		return err
	}
	config.Output, config.Prefix = target.log, part+" | "
	copier, err := process.Start(config)
	if err != nil {
		return err
	}
	defer copier.Kill()
	copied := measurement{part: part, started: time.Now(), config: m.config}
	if copied.figures, err = m.watch(ctx, part, topic, target, copier); err != nil {
		return fmt.Errorf("%s: %w; see %s", part, err, target.log.Name())
	}
	return caughtUp(target, copied)
}

// watch measures from the last moment at which the copy was empty, which leaves out the start of a JVM.
func (m *migration) watch(ctx context.Context, part, topic string, target *clusterInstance, copier *process.Process) (Figures, error) {
	var clients [2]*kadm.Client
	for i, c := range []*Cluster{m.kafka.Cluster, target.Cluster} {
		cl, err := connect(c)
		if err != nil {
			return nil, err
		}
		defer cl.Close()
		clients[i] = kadm.NewClient(cl)
	}
	total, err := sumOfEnds(ctx, clients[0], topic)
	if err != nil {
		return nil, err
	}
	pids := []int{copier.ID()}
	start, machine, used := time.Now(), m.kernel.CPU(), m.kernel.ProcessCPU(pids)
	var peak, copied int64
	for copied < total {
		if err := sleep.For(ctx, copyPollInterval); err != nil || !copier.Running() {
			return nil, cmp.Or(err, errors.New("the program has exited"))
		}
		ends, _ := sumOfEnds(ctx, clients[1], topic) // The copy may not exist yet.
		if copied, peak = max(copied, ends), max(peak, m.kernel.Memory(copier.ID())); copied == 0 {
			start, machine, used = time.Now(), m.kernel.CPU(), m.kernel.ProcessCPU(pids)
		}
		m.reportProgress(part, float64(copied)/float64(total))
	}
	seconds, bytes := time.Since(start).Seconds(), float64(total)*float64(m.config.RecordBytes)
	figures := Figures{FigureSeconds: seconds, FigureThroughput: bytes / megabyte / seconds}
	if peak > 0 { // Only Linux reports the memory and the CPU time of other processes.
		figures[FigureCopierMemory] = float64(peak) / megabyte
		figures[FigureCopierCPU] = (m.kernel.ProcessCPU(pids) - used) / (bytes / gigabyte)
		figures[FigureMachineCPU] = (m.kernel.CPU().busy - machine.busy) / (bytes / gigabyte)
	}
	m.addStolen(figures, machine)
	return figures, nil
}

func sumOfEnds(ctx context.Context, admin *kadm.Client, topic string) (sum int64, err error) {
	ends, err := admin.ListEndOffsets(ctx, topic)
	ends.Each(func(end kadm.ListedOffset) { sum += max(end.Offset, 0) })
	return sum, cmp.Or(err, ends.Error())
}

// promote measures the whole command, with its defaults.
func (m *migration) promote(ctx context.Context) error {
	const topic = "wide"
	if _, err := createTopic(ctx, m.kafka.Cluster, topicSpec{name: topic, partitions: promotedPartitions, replicas: 1}); err != nil {
		return err
	}
	return m.copy(ctx, partPromote, topic, m.link, func(target *clusterInstance, f measurement) error {
		start := time.Now()
		command, err := process.Start(process.Config{Path: target.Nodes[0].Command.Path, Args: m.linkArguments("promote", target, topic), Output: target.log})
		if err != nil {
			return err
		}
		defer context.AfterFunc(ctx, command.Kill)()
		if <-command.Done(); command.Err() != nil {
			return fmt.Errorf("promote: %w; see %s", command.Err(), target.log.Name())
		}
		f.figures = Figures{FigureReady: time.Since(start).Seconds()}
		return m.report(f)
	})
}
