package clients

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testcluster"
)

// kafkaBroker starts one broker of the newest Kafka, which ends with the test, and returns its address.
func kafkaBroker(t *testing.T, settings ...string) string {
	t.Helper()
	return startKafka(t, "", settings...).address
}

type kafkaProcess struct {
	address string
	config  process.Config
	running *process.Process
}

// startKafka is kafkaBroker with further listeners, each of which begins with a comma.
func startKafka(t *testing.T, listeners string, settings ...string) *kafkaProcess {
	t.Helper()
	return startKafkaCluster(t, 1, "2g", listeners, settings)[0]
}

// startKafkaCluster starts brokers of the newest Kafka, which are also its controllers. Their ids begin at 1.
func startKafkaCluster(t *testing.T, size int, heap, listeners string, settings []string) (cluster []*kafkaProcess) {
	t.Helper()
	libraries, port := kafkaTools(t), testport.Reserve(t, 2*size)
	var voters []string
	for i := range size {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, testport.Loopback(port+size+i)))
	}
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	id[0] &= 0x7f        // an id that begins with "-" looks like a flag
	for i := range size {
		address := testport.Loopback(port + i)
		file := writeProperties(t, append([]string{
			"process.roles=broker,controller", fmt.Sprint("node.id=", i+1), "controller.quorum.voters=" + strings.Join(voters, ","),
			"listeners=PLAINTEXT://" + address + ",CONTROLLER://" + testport.Loopback(port+size+i) + listeners, "controller.listener.names=CONTROLLER",
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
			"log.dirs=" + t.TempDir(),
		}, slices.Concat(replicatedKafka(size), settings)...))
		command(t, nil, "", "java", jvm(libraries, heap, "kafka.tools.StorageTool", "format", "-t", base64.RawURLEncoding.EncodeToString(id), "-c", file).Args...)
		cluster = append(cluster, &kafkaProcess{address: address, config: jvm(libraries, heap, "kafka.Kafka", file)})
	}
	for _, k := range cluster { // No broker listens before most controllers run.
		k.running, _ = testcluster.Run(t, k.config)
	}
	for _, k := range cluster {
		k.awaitListener(t)
	}
	return cluster
}

// startKafkaWithZooKeeper starts one broker of a Kafka before 4.0, and its ZooKeeper.
func startKafkaWithZooKeeper(t *testing.T, version string, settings []string) *kafkaProcess {
	t.Helper()
	libraries, port := javaLibraries(t, "kafka-"+version), testport.Reserve(t, 2)
	zooKeeper := &kafkaProcess{address: testport.Loopback(port), config: jvm(libraries, "64m", "org.apache.zookeeper.server.ZooKeeperServerMain",
		writeProperties(t, []string{"clientPortAddress=127.0.0.1", fmt.Sprint("clientPort=", port), "dataDir=" + t.TempDir(), "admin.enableServer=false", "preAllocSize=1024"}))}
	zooKeeper.start(t)
	address := testport.Loopback(port + 1)
	k := &kafkaProcess{address: address, config: jvm(libraries, "256m", "kafka.Kafka", writeProperties(t, append([]string{
		"broker.id=1", "zookeeper.connect=" + zooKeeper.address, "listeners=PLAINTEXT://" + address, "log.dirs=" + t.TempDir(),
	}, slices.Concat(replicatedKafka(1), settings)...)))}
	k.start(t)
	return k
}

// replicatedKafka returns the settings that put Kafka's own topics on all its brokers.
func replicatedKafka(size int) (settings []string) {
	for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
		settings = append(settings, fmt.Sprint(topic, ".replication.factor=", size))
	}
	return append(settings, "transaction.state.log.min.isr=1", "share.coordinator.state.topic.min.isr=1")
}

func writeProperties(t *testing.T, settings []string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server.properties")
	noError(t, os.WriteFile(file, []byte(strings.Join(settings, "\n")), 0o600))
	return file
}

// jvm runs a class with little CPU time, and logs only errors.
func jvm(libraries, heap string, args ...string) process.Config {
	return process.Config{Path: "java", Args: append([]string{
		"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx" + heap, "-cp", libraries,
		"-Dorg.apache.logging.log4j.level=ERROR", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
	}, args...)}
}

// restart kills the broker, and starts it again.
func (k *kafkaProcess) restart(t *testing.T) {
	t.Helper()
	k.running.Kill()
	k.start(t)
}

func (k *kafkaProcess) start(t *testing.T) {
	t.Helper()
	k.running, _ = testcluster.Run(t, k.config)
	k.awaitListener(t)
}

func (k *kafkaProcess) awaitListener(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	eventually(ctx, t, "Kafka accepts connections", func() (bool, error) {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", k.address)
		if err != nil {
			return false, fmt.Errorf("connect: %w", err)
		}
		return true, conn.Close()
	})
}
