package clients

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A shareConsumer is one life of a worker's client. Its jobs are numbers.
type shareConsumer interface {
	poll() []sharedJob
	acknowledge(job int, outcome kgo.AckStatus)
	commit()
	close()
	crash()
}

type sharedJob struct{ job, deliveries int }

// startShareConsumer starts franz-go, or librdkafka in the acknowledgement mode that client names. The
// group has the name of its topic.
func startShareConsumer(t *testing.T, client, address, queue string) shareConsumer {
	t.Helper()
	if client == "franz-go" {
		return startFranzShareConsumer(t, address, queue)
	}
	c := &remoteShareConsumer{t: t, implicit: client == "implicit", cmd: exec.CommandContext(t.Context(), librdkafka(t), "librdkafka/share_remote.py", client)}
	c.cmd.Env, c.cmd.Stderr = append(c.cmd.Environ(), "BROKERS="+address, "TOPIC="+queue), t.Output()
	var err error
	c.commands, err = c.cmd.StdinPipe()
	noError(t, err)
	out, err := c.cmd.StdoutPipe()
	noError(t, err)
	c.responses = bufio.NewReader(out)
	noError(t, c.cmd.Start())
	t.Cleanup(c.crash)
	return c
}

// A remoteShareConsumer controls share_remote.py.
type remoteShareConsumer struct {
	t         *testing.T
	implicit  bool // a commit accepts all jobs of the last poll
	cmd       *exec.Cmd
	commands  io.WriteCloser
	responses *bufio.Reader
}

func (c *remoteShareConsumer) ask(command ...any) string {
	_, err := fmt.Fprintln(c.commands, command...)
	noError(c.t, err)
	line, err := c.responses.ReadString('\n')
	noError(c.t, err)
	return strings.TrimSpace(line)
}

func (c *remoteShareConsumer) poll() (jobs []sharedJob) {
	for field := range strings.FieldsSeq(c.ask("poll")) {
		var j sharedJob
		_, err := fmt.Sscanf(field, "%d:%d", &j.job, &j.deliveries)
		noError(c.t, err)
		jobs = append(jobs, j)
	}
	return jobs
}

func (c *remoteShareConsumer) acknowledge(job int, outcome kgo.AckStatus) {
	if !c.implicit {
		c.ask(map[kgo.AckStatus]string{kgo.AckAccept: "ACCEPT", kgo.AckRelease: "RELEASE", kgo.AckReject: "REJECT"}[outcome], job)
	}
}

func (c *remoteShareConsumer) commit() {
	if failures := c.ask("commit"); failures != "" {
		c.t.Fatal("commit: ", failures)
	}
}

func (c *remoteShareConsumer) close() {
	noError(c.t, c.commands.Close())
	noError(c.t, c.cmd.Wait())
}

func (c *remoteShareConsumer) crash() {
	_ = c.cmd.Process.Kill() // It may have exited already.
	_ = c.cmd.Wait()
}

// A franzShareConsumer fetches ahead, unlike librdkafka.
type franzShareConsumer struct {
	t    *testing.T
	cl   *kgo.Client
	cut  func() // closes its connections for good
	held map[int]*kgo.Record
}

func startFranzShareConsumer(t *testing.T, address, queue string) shareConsumer {
	t.Helper()
	alive, cut := context.WithCancel(t.Context())
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(alive, network, address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(alive, func() { _ = conn.Close() })
		return mortalConn{conn, alive}, nil
	}
	cl := franz(t, kgo.SeedBrokers(address), kgo.ShareGroup(queue), kgo.ConsumeTopics(queue), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.Dialer(dial), kgo.RequestRetries(0))
	return &franzShareConsumer{t, cl, cut, map[int]*kgo.Record{}}
}

// A mortalConn sends nothing once its context has ended, so a crashed client cannot say goodbye.
type mortalConn struct {
	net.Conn

	alive context.Context
}

func (c mortalConn) Write(b []byte) (int, error) {
	if c.alive.Err() != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func (c *franzShareConsumer) poll() (jobs []sharedJob) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 200*time.Millisecond)
	defer cancel()
	for _, r := range c.cl.PollRecords(ctx, 10).Records() {
		job, err := strconv.Atoi(string(r.Value))
		noError(c.t, err)
		c.held[job], jobs = r, append(jobs, sharedJob{job, int(r.DeliveryCount())})
	}
	return jobs
}

func (c *franzShareConsumer) acknowledge(job int, outcome kgo.AckStatus) { c.held[job].Ack(outcome) }

func (c *franzShareConsumer) commit() { noError(c.t, c.cl.FlushAcks(c.t.Context())) }

func (c *franzShareConsumer) close() { c.cl.Close() }

func (c *franzShareConsumer) crash() {
	c.cut()
	c.cl.Close()
}
