package framework

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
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

// Main runs a component as a program and exits. Without a subcommand, the program creates the
// component's topics and serves it until SIGINT or SIGTERM:
//
//	GET  /NAME/{id}          the state of a stream
//	POST /NAME/{id}/COMMAND  a command, with its id in the header Idempotency-Key
//
// The subcommands status, parked and rebuild call a running instance, and plan, confirm-restore and reset call the log.
// A component with personal fields also has forget. --help describes them.
func Main(component Component) { runProcess(newCommandLine(component)) }

func runProcess(c *commandLine) {
	timerslack.Raise()
	signal.Ignore(syscall.SIGHUP) // systemd would take it for a clean exit, and certificates reload by themselves.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal ends the process at once.
	c.Program = Program{Name: filepath.Base(os.Args[0]), Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv}
	status := c.report(c.run(ctx, os.Args[1:]))
	stop()
	os.Exit(status)
}

// A Program is the surroundings of a component's command line. Main uses those of the process, and
// a test can supply its own. All fields are required.
type Program struct {
	// Name is the program's name in help texts and errors.
	Name     string
	Out, Err io.Writer
	Getenv   func(string) string
}

// Run executes one command line, given without the program's name. It returns the exit status: 0,
// 1 after a failure or 2 after wrong usage. A service stops when ctx ends.
func (p Program) Run(ctx context.Context, component Component, args []string) int {
	c := newCommandLine(component)
	c.Program = p
	return c.report(c.run(ctx, args))
}

// A commandLine is one run of a program.
type commandLine struct {
	Program
	options
	app        App
	components []Component // nil for an App
	shared     bool        // the program runs MainAll
	extensions extensions  // of MainAll
	// definition is that of Main's component. Otherwise it has only the program's name, and says which
	// folded topics may have personal data.
	definition Definition
	jsonLog    *slog.Logger // takes the warnings if the log is JSON, which a line of text would break; else nil
}

func newCommandLine(component Component) *commandLine {
	c := &commandLine{components: []Component{component}, definition: component.Definition()}
	c.app = App{Address: defaultAddress, Data: "./" + c.definition.StoredName() + "-data", Serve: c.serveComponent}
	if c.definition.external != nil {
		c.app.Data = ""
	}
	return c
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
	provider, stopTracing, err := tracing.FromEnv(ctx, c.definition.Name, logger)
	if err != nil { // Platforms set these variables for all programs, so they must not stop one.
		logger.Warn("tracing is off", "error", err)
	}
	defer stopTracing()
	hosts := splitList(c.allowedHosts)
	cluster := client.Config{
		Brokers: splitList(c.brokers), HTTP: splitList(c.http), SameCluster: true,
		ClientID: c.definition.Name, Security: security, Logger: logger, TracerProvider: provider,
	}
	if err := errors.Join(cluster.Validate(), httpserver.CheckAllowedHosts(hosts)); err != nil {
		return usageError{err}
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
	logger.Info("serving", "service", c.definition.Name, "address", listener.Addr().String(), "data", c.data)
	return c.app.Serve(ctx, Host{Cluster: cluster, Config: Config{
		Client: log, State: state.Config{FS: state.OSFS(), Dir: c.data, Logger: logger},
		Address: c.address, AllowedHosts: hosts, Listen: func(string) (net.Listener, error) { return listener, nil },
		Guard: gatekeeper.New(cluster, nil, logger), Logger: logger, SkipStreamCheck: c.skipStreamCheck,
	}})
}

func (c *commandLine) serveComponent(ctx context.Context, host Host) error {
	return prepare(c.components[0], host, personal.NewKeys(host.Client, c.keyTopic)).service.Run(ctx)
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
		if sleep(limited, pingInterval) != nil {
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
