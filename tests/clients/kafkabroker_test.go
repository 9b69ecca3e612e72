package clients

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testcluster"
)

// kafkaBroker starts one broker of the newest Kafka, which ends with the test, and returns its address.
func kafkaBroker(t *testing.T, settings ...string) string {
	t.Helper()
	libraries := kafkaTools(t)
	port := testport.Reserve(t, 2)
	address, controller := net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), net.JoinHostPort("127.0.0.1", strconv.Itoa(port+1))
	dir := t.TempDir()
	file := filepath.Join(dir, "server.properties")
	text := strings.Join(append([]string{
		"process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@" + controller,
		"listeners=PLAINTEXT://" + address + ",CONTROLLER://" + controller, "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT", "log.dirs=" + filepath.Join(dir, "data"),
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
	broker, output := exec.Command("java", append([]string{"-Xmx2g"}, append(flags, "kafka.Kafka", file)...)...), &testcluster.Output{}
	broker.Stdout, broker.Stderr = output, output
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = broker.Process.Kill()
		_ = broker.Wait()
		if t.Failed() {
			t.Logf("the end of Kafka's output:\n%s", output.Tail(60))
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), readyTimeout)
	defer cancel()
	eventually(ctx, t, "Kafka accepts connections", func() (bool, error) {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", address)
		if err != nil {
			return false, fmt.Errorf("connect: %w", err)
		}
		return true, conn.Close()
	})
	return address
}
