package testcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// New returns a cluster of processes that are not started yet. The flags are passed to
// 'stela serve', along with a --disk-hang so long that a busy disk does not stop a node.
func New(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	dir := t.TempDir() // It is created first, so that it is removed after the nodes were killed.
	c := newCluster(t, size)
	c.Dir, c.Program = dir, testprogram.Path("stela")
	c.Flags = append([]string{"--disk-hang", "1m"}, flags...)
	c.launch = func(number int) (node, error) {
		config := process.Config{Path: c.Program, Args: c.Arguments(number), Env: c.Env, Output: c.Output(number)}
		p, err := process.Start(config)
		return &processNode{Process: p, cluster: c, number: number}, err
	}
	return c
}

// Arguments returns the command line of a node, without the program.
func (c *Cluster) Arguments(number int) []string {
	args := []string{
		"serve", "--node", strconv.Itoa(number), "--data", c.Directory(number),
		"--kafka", c.Kafka(number), "--http", c.HTTP(number),
	}
	if c.Size > 1 {
		peers := c.all(func(peer int) string { return fmt.Sprintf("%d=%s", peer, c.Raft(peer)) })
		args = append(args, "--raft", c.Raft(number), "--peers", strings.Join(peers, ","))
	}
	return append(args, c.Flags...)
}

// Process returns the process of a started node.
func (c *Cluster) Process(number int) *process.Process {
	return c.nodes[number-1].(*processNode).Process
}

type processNode struct {
	*process.Process
	cluster *Cluster
	number  int
}

func (n *processNode) ready(ctx context.Context) error {
	_, err := Get(ctx, n.cluster.Security, n.cluster.HTTP(n.number)+"/health/ready")
	return err
}

func (n *processNode) exited() error { return Exited(n.Process) }
func (n *processNode) stop() error   { return stop(n.Process) }
func (n *processNode) kill()         { n.Kill() }

// Run starts a program that is killed when the test ends. If the test fails, it logs the end of
// the program's output.
func Run(t testing.TB, config process.Config) (*process.Process, *Output) {
	t.Helper()
	output := &Output{}
	config.Output = output
	p, err := process.Start(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("end of the output of %s %.80q:\n%s", config.Path, strings.Join(config.Args, " "), output.Tail(40))
		}
	})
	return p, output
}

// Stop sends SIGTERM to a process, and fails the test unless the process exits with status 0.
func Stop(t testing.TB, p *process.Process) {
	t.Helper()
	if err := stop(p); err != nil {
		t.Fatalf("stop process %d: %v", p.ID(), err)
	}
}

func stop(p *process.Process) error {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	return p.Stop(ctx)
}

// Exited returns an error if the process has exited, even with status 0.
func Exited(p *process.Process) error {
	if p.Running() {
		return nil
	}
	return errors.Join(errors.New("the process exited"), p.Err())
}

// Get returns the body of a resource, given as host:port/path. Any status but 200 is an error.
func Get(ctx context.Context, security client.Security, resource string) ([]byte, error) {
	web, scheme := client.Config{Security: security}.HTTPClient()
	defer web.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+resource, http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := web.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", resource, response.Status, body)
	}
	return body, err
}
