package servecmd

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
)

const (
	// readinessSocket is where a node in a container reports its readiness. A check through the HTTP port would have
	// to know the node's flags and might need a certificate. Even a read-only container has its own writable /dev/shm.
	readinessSocket = "/dev/shm/stela-ready"
	readyResponse   = "ready"
)

// checkContainer refuses addresses with which a node would run in a container, but be unreachable through its
// published ports. The node cannot choose better ones, because it does not know how the ports are mapped.
func (c *serve) checkContainer(cmd *cobra.Command) error {
	if !c.inContainer {
		return nil
	}
	var missing []string
	if command.SourceOf(cmd.Flag("kafka")) == command.Unset {
		missing = append(missing, "--kafka 0.0.0.0:9092,127.0.0.1:9092")
	}
	if command.SourceOf(cmd.Flag("http")) == command.Unset {
		missing = append(missing, "--http 0.0.0.0:9644")
	}
	if len(missing) == 0 {
		return checkAdvertisedInContainer(c.kafka)
	}
	advice := strings.Join(missing, " ")
	if !c.secure && !c.insecure && c.Certs == "" {
		advice += " and either --secure or --insecure"
	}
	return command.WithHint(errors.New("published ports cannot reach the default addresses, which are on the container's own loopback"),
		"add %s to 'serve'; with the host's network, give addresses on 127.0.0.1 instead", advice)
}

// checkAdvertisedInContainer refuses a listener that would tell its clients the container's own address.
func checkAdvertisedInContainer(listeners []string) error {
	for _, text := range listeners {
		if l, err := parseListener(text); err == nil && l.Advertised == "" && localAddress(l.Bind) != l.Bind {
			_, port, _ := net.SplitHostPort(l.Bind)
			return command.WithHint(fmt.Errorf("--kafka %s would advertise the container's own address, which clients of a published port may not reach", text),
				"add the address that clients use, as in --kafka %s,127.0.0.1:%s", text, port)
		}
	}
	return nil
}

// serveReadiness tells each connection to a Unix socket whether the node is ready, until stop is called. The node also
// works without a health check, so a failure is only a warning.
func serveReadiness(socket string, ready func() error, logger *slog.Logger) (stop func()) {
	if _, err := askReadiness(socket); errors.Is(err, syscall.ECONNREFUSED) { // A killed node has left it.
		_ = os.Remove(socket) // Listen reports a socket that is still there.
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		logger.Warn("the container's health check cannot reach this node", "error", err)
		return func() {}
	}
	done := make(chan struct{})
	go func() { // ends with stop
		defer close(done)
		for {
			conn, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				<-time.After(time.Second) // The process may be out of file descriptors.
				continue
			}
			response := readyResponse
			if reason := ready(); reason != nil {
				response = command.OneLine(reason.Error())
			}
			fmt.Fprintf(conn, "%.*s", localcluster.MaxReasonBytes, response) // This fits into the socket's buffer.
			conn.Close()
		}
	}()
	return func() {
		listener.Close()
		<-done
	}
}

// askReadiness returns readyResponse, or the reason why the node at a socket is not ready.
func askReadiness(socket string) (string, error) {
	conn, err := net.DialTimeout("unix", socket, cli.DialTimeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(cli.DialTimeout)); err != nil {
		return "", err
	}
	response, err := io.ReadAll(conn)
	return string(response), err
}

// NewReady returns the command 'stela ready'.
func NewReady(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:   "ready",
		Short: "Check whether the node in this container is ready",
		Long: `Check whether the node in this container is ready, as /health/ready does. This is
the health check of the container image. It needs no address, certificate or
login. If the node is not ready, it prints the reason and exits with status 1.`,
		Example: `  docker exec stela stela ready`,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			response, err := askReadiness(readinessSocket)
			if err != nil {
				return command.WithHint(fmt.Errorf("no node in this container responds: %w", err), "it may still be starting; outside a container, use 'stela cluster health'")
			}
			if response != readyResponse {
				return fmt.Errorf("the node is not ready: %s", response)
			}
			fmt.Fprintln(g.Out, response)
			return nil
		},
	}
}
