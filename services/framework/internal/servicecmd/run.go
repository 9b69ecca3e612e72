package servicecmd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/tracing"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/commandline"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/timerslack"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/state"
)

const (
	// logTimeout is how long a start waits for the log, so that both can be started together.
	logTimeout   = 30 * time.Second
	pingInterval = 250 * time.Millisecond
)

// Main runs a program with the arguments, output and signals of the process, and exits.
func Main(program Program) {
	timerslack.Raise()
	signal.Ignore(syscall.SIGHUP) // systemd would take it for a clean exit, and certificates reload by themselves.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal ends the process at once.
	status := Run(ctx, Process{Name: filepath.Base(os.Args[0]), Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv}, program, os.Args[1:])
	stop()
	os.Exit(status)
}

// Run executes one command line, given without the program's name, and returns the exit status.
func Run(ctx context.Context, process Process, program Program, args []string) int {
	c := &commandLine{Process: process, program: program}
	return c.report(c.run(ctx, args))
}

// A commandLine is one run of a program.
type commandLine struct {
	Process
	options
	program Program
	jsonLog *slog.Logger // takes the warnings if the log is JSON, which a line of text would break; else nil
}

// A usageError is a mistake in the command line.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// report prints an error as one line with the next step, and returns the exit status.
func (c *commandLine) report(err error) int {
	if err == nil {
		return 0
	}
	status, hint := 1, ""
	switch {
	case errors.As(err, new(usageError)):
		status, hint = 2, fmt.Sprintf("; see '%s --help'", c.Name)
	case errors.Is(err, syscall.EADDRINUSE):
		hint = "; choose another address with --listen"
	case errors.Is(err, gatekeeper.ErrExposed):
		hint = "; use --certs and a login on a secured cluster, or add --insecure to let everybody do everything"
	case errors.Is(err, state.ErrInUse):
		hint = "; give each instance its own directory with --data"
	case errors.Is(err, client.ErrOtherCluster):
		hint = "; name the same cluster with --brokers and --http"
	}
	cause := strings.TrimPrefix(err.Error(), c.Name+": ") // The service often has the program's name.
	fmt.Fprintf(c.Err, "%s: %s%s\n", c.Name, strings.ReplaceAll(cause, "\n", "; "), hint)
	return status
}

// serve runs the service until ctx ends.
func (c *commandLine) serve(ctx context.Context) error {
	logger, err := commandline.NewLogger(c.Err, c.logLevel.String(), c.logFormat)
	if err != nil {
		return usageError{err}
	}
	if strings.EqualFold(c.logFormat, "json") {
		c.jsonLog = logger
	}
	security, err := c.security()
	if err != nil {
		return err
	}
	provider, stopTracing, err := tracing.FromEnv(ctx, c.program.Name, logger)
	if err != nil { // Platforms set these variables for all programs, so they must not stop one.
		logger.Warn("tracing is off", "error", err)
	}
	defer stopTracing()
	hosts := splitList(c.allowedHosts)
	cluster := client.Config{
		Brokers: splitList(c.brokers), HTTP: splitList(c.http), SameCluster: true,
		ClientID: c.program.Name, Security: security, Logger: logger, TracerProvider: provider,
	}
	if err := errors.Join(cluster.Validate(), httpserver.CheckAllowedHosts(hosts)); err != nil {
		return usageError{err}
	}
	if c.insecure.String() != "true" {
		if err := gatekeeper.CheckExposure(ctx, cluster, c.address, c.certs != ""); err != nil || ctx.Err() != nil {
			return err
		}
	}
	listener, err := c.listen(logger)
	if err != nil {
		return err
	}
	defer listener.Close() // The service has closed it, unless the start failed.
	log, err := client.New(cluster)
	if err != nil {
		return usageError{err}
	}
	defer log.Close()
	if err := c.awaitLog(ctx, log, logger); err != nil || ctx.Err() != nil {
		return err
	}
	if err := c.checkKeyTopic(ctx, log, logger); err != nil {
		return err
	}
	if c.data != "" {
		private.CheckDataDirectory(c.data, logger)
	}
	logger.Info("serving", "service", c.program.Name, "address", listener.Addr().String(), "data", c.data)
	return c.program.Serve(ctx, Host{
		Cluster: cluster, Client: log, Logger: logger, Listener: listener, Address: c.address, AllowedHosts: hosts,
		Data: c.data, KeyTopic: c.keyTopic, SkipStreamCheck: c.skipStreamCheck,
	})
}

// listen opens the service's listener, which speaks TLS if there are certificates.
func (c *commandLine) listen(logger *slog.Logger) (net.Listener, error) {
	listener, err := net.Listen("tcp", c.address)
	if err != nil || c.certs == "" {
		return listener, err
	}
	own, err := certs.OpenService(c.certs, logger)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return network.ListenTLS(listener, own.Server(tls.VerifyClientCertIfGiven), false), nil
}

// awaitLog waits until a broker responds or ctx ends.
func (c *commandLine) awaitLog(ctx context.Context, log *client.Client, logger *slog.Logger) error {
	limited, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	first := log.Ping(limited)
	if first != nil && ctx.Err() == nil {
		logger.Warn("waiting for the log", "brokers", c.brokers, "timeout", logTimeout, "error", first)
	}
	for err := first; err != nil; err = log.Ping(limited) {
		select {
		case <-time.After(pingInterval):
		case <-limited.Done():
			if ctx.Err() != nil {
				return nil // A signal has stopped the program.
			}
			return fmt.Errorf("%w; start the log with 'stela serve', or check --brokers and the login", first)
		}
	}
	if err := log.CheckCluster(limited); errors.Is(err, client.ErrOtherCluster) {
		return err
	}
	return nil // The service retries after any other error.
}
