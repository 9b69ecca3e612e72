package clients

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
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
	libraries := kafkaTools(t)
	port := testport.Reserve(t, 2)
	address, controller := net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), net.JoinHostPort("127.0.0.1", strconv.Itoa(port+1))
	dir := t.TempDir()
	file := filepath.Join(dir, "server.properties")
	text := strings.Join(append([]string{
		"process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@" + controller,
		"listeners=PLAINTEXT://" + address + ",CONTROLLER://" + controller + listeners, "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL", "log.dirs=" + filepath.Join(dir, "data"),
		"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1",
		"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1",
	}, settings...), "\n")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	id[0] &= 0x7f        // an id that begins with "-" looks like a flag
	flags := []string{"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.apache.logging.log4j.level=ERROR", "-cp", libraries}
	command(t, nil, "", "java", append(flags, "kafka.tools.StorageTool", "format", "-t", base64.RawURLEncoding.EncodeToString(id), "-c", file)...)
	k := &kafkaProcess{address: address, config: process.Config{Path: "java", Args: append(flags, "-Xmx2g", "kafka.Kafka", file)}}
	k.start(t)
	return k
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
