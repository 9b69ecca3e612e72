package framework

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// ErrNotReady says that a service has not caught up with its topic yet, or is stopping.
var ErrNotReady = errors.New("service is not ready")

// errStateReplaced ends a session to switch to a rebuilt database.
var errStateReplaced = errors.New("switching to the rebuilt database")

// Config configures a service. Only State and Address differ between the services of a process.
type Config struct {
	// Client accesses the log, and its TracerProvider gets the service's spans. The service does not close it.
	Client *client.Client
	// Topics are created at the start if they do not exist.
	Topics []client.Topic
	// State configures the private database.
	State state.Config
	// Address is the service's HTTP address, "host:port".
	Address string
	// AllowedHosts are further host names of the server; see web.Server.AllowHosts.
	AllowedHosts []string
	// Listen opens the listener. Default: TCP.
	Listen func(address string) (net.Listener, error)
	// Guard stands before all routes; nil: everybody may do everything.
	Guard web.Guard
	// Insecure lets other machines reach a service that has neither a Guard nor a Listen of its own.
	Insecure bool
	// First are commands that are submitted at every start, before the inputs and before the service is ready. Their
	// ids make them take effect once. Like any command, one whose stream has a due timer follows that timer.
	First []event.StoredEvent
	// SkipStreamCheck starts a service without stored routes although recent inputs would now get other streams.
	// That is safe if the running instances choose as this one does, or if all of them have exited.
	SkipStreamCheck bool
	// Now is the clock for the time of events. Default: time.Now.
	Now func() time.Time
	// Logger defaults to no logging.
	Logger *slog.Logger

	deployment *deployment // shared by the components of a program; nil for a service that runs alone
	build      string      // sets Definition.build
}

func (c Config) withDefaults() Config {
	if c.Listen == nil {
		c.Listen = func(address string) (net.Listener, error) {
			if c.Guard == nil && !c.Insecure && !network.IsLoopback(address) {
				return nil, errors.New("other machines could use the service without a login; set Config.Guard, or Config.Insecure to let everybody do everything")
			}
			return net.Listen("tcp", address)
		}
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// A Service runs one definition. Create it with New, add routes with Handle, then call Run.
type Service struct {
	definition Definition
	config     Config
	web        *web.Server
	counts     counts
	started    time.Time
	id         string      // of this process, for an instance without a directory
	release    *admission  // set before the first session
	checking   atomic.Bool // the release has not been admitted yet

	mu      sync.RWMutex // guards session against being replaced while it is read from
	session *session

	rebuild  rebuildStatus
	standing *externalStanding
}

// New returns a service with the routes of the operations API.
func New(definition Definition, config Config) *Service {
	if definition.personal.used && definition.keys == nil {
		definition = definition.WithKeys(personal.NewKeys(config.Client, personal.DefaultTopic))
	}
	if definition.keys != nil && definition.Topic != "" {
		config.Topics = append(slices.Clip(config.Topics), definition.keys.Topic())
	}
	s := &Service{definition: definition, config: config.withDefaults(), id: rand.Text()}
	s.standing = newExternalStanding()
	s.web = web.NewServer("stela-"+definition.Name, s.config.Logger)
	s.web.Protect(config.Guard)
	s.web.Trace(config.Client.TracerProvider())
	s.web.AllowHosts(config.Address, config.AllowedHosts)
	s.handleOperations()
	return s
}

// Handle adds a route. It must be called before Run.
func (s *Service) Handle(method, path string, handler web.Handler) {
	s.web.Handle(method, path, handler)
}

// Routes returns all routes.
func (s *Service) Routes() []string { return s.web.Routes() }

// Run runs the service. It returns nil when ctx ends, or the error that stops the service.
func (s *Service) Run(ctx context.Context) error {
	if err := s.definition.Validate(); err != nil {
		return err
	}
	listener, err := s.config.Listen(s.config.Address)
	if err != nil {
		return fmt.Errorf("%s: listen on %s: %w", s.definition.Name, s.config.Address, err)
	}
	served := make(chan error, 1)
	go func() { served <- s.web.Serve(listener) }() // ends with web.Close below
	err = s.work(ctx)
	closing, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(err, s.web.Close(closing), <-served)
}

func (s *Service) sessions(ctx context.Context) error {
	if err := s.admit(ctx); s.release == nil {
		return err
	}
	for {
		err := s.runSession(ctx)
		if reason, ok := errors.AsType[restart](err); ok && otherErrors(err, reason) == nil {
			s.config.Logger.Info("restarting", "service", s.definition.Name, "reason", string(reason))
			continue
		}
		if !errors.Is(err, errStateReplaced) {
			return err
		}
		if err := s.installRebuilt(err); err != nil {
			return fmt.Errorf("%s: %w", s.definition.Name, err)
		}
		s.config.Logger.Info("switched to the rebuilt state", "service", s.definition.Name)
	}
}

func (s *Service) runSession(outer context.Context) error {
	// A failed write to the database ends the session at once, and the end of outer after the calls in flight.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(outer))
	defer cancel(nil)
	config := s.config.State
	if s.definition.external != nil {
		config.FS, config.Dir = state.MemoryFS(), "copy"
	}
	config.Fatal = func(err error) {
		cancel(err)
		if s.config.State.Fatal != nil {
			s.config.State.Fatal(err)
		}
	}
	database, err := state.Open(config)
	if err != nil {
		return fmt.Errorf("%s: %w", s.definition.Name, err)
	}
	definition := s.definition
	definition.starts = s.release.starts
	definition.build = cmp.Or(s.config.build, definition.build)
	core := openCore(definition, database)
	if err := core.Recover(); err != nil {
		return errors.Join(err, database.Close())
	}
	identity, err := state.Identity(config)
	if err != nil {
		return errors.Join(err, database.Close())
	}
	current := s.newSession(ctx, core)
	s.replace(current)
	defer context.AfterFunc(outer, func() {
		current.member.finishCalls()
		cancel(context.Cause(outer))
	})()
	if err = EnsureTopics(ctx, s.config.Client, s.config.Topics, s.config.Logger); err == nil {
		err = current.run(ctx, identity, s.config.First)
	} else {
		err = fmt.Errorf("%s: %w", s.definition.Name, err)
	}
	s.replace(nil)
	if ctx.Err() != nil && outer.Err() == nil {
		return context.Cause(ctx) // Pebble has failed; closing it may block forever
	}
	return errors.Join(err, database.Close())
}

// replace sets the current session after its readers have finished.
func (s *Service) replace(current *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session = current
}

// EnsureTopics creates the topics that do not exist, and converts ordinary topics that have to be
// event stores. It retries while the log is unavailable, until ctx ends. If the log rejects a
// conversion, the error is a *client.NotEventStoreError.
func EnsureTopics(ctx context.Context, log *client.Client, topics []client.Topic, logger *slog.Logger) error {
	for {
		err := log.CreateTopics(ctx, topics...)
		if ordinary, ok := errors.AsType[*client.NotEventStoreError](err); ok {
			if err = log.ConvertTopic(ctx, ordinary.Topic); err == nil {
				continue // with the topics after it
			}
		}
		if err == nil || ctx.Err() != nil {
			return nil //nolint:nilerr // ctx ended, which the caller knows
		}
		if _, plain := errors.AsType[*client.NotEventStoreError](err); plain || errors.Is(err, client.ErrTagsNotIndexed) {
			return err
		}
		logger.Warn("topics cannot be created yet", "error", err)
		if sleep.For(ctx, 4*retryBackoff) != nil {
			return nil //nolint:nilerr // likewise
		}
	}
}

// Read calls visit with read access to the current state. visit must be quick, because it blocks the switch to a
// rebuilt database. A divided entity needs ReadStream instead.
func (s *Service) Read(visit func(tx *state.Tx) error) error {
	if s.definition.divided {
		return errDivided
	}
	return s.read(visit)
}

// read is Read for whatever the database holds.
func (s *Service) read(visit func(tx *state.Tx) error) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.session == nil {
		return ErrNotReady
	}
	tx := s.session.core.Database().Begin()
	defer tx.Discard()
	if err := visit(tx); err != nil {
		return err
	}
	return tx.Err()
}

// withStore calls use with the current store. The rows of an External must have caught up.
func (s *Service) withStore(use func(store) error) error {
	if s.definition.external == nil {
		return s.read(func(*state.Tx) error { return use(s.session.store) })
	}
	current, err := s.externalSession()
	if err != nil {
		return err
	}
	return use(current.store)
}

// Command decides on an input that does not come from a topic, and returns when the resulting events are in the log and
// in the state. A command takes effect once per in.ID and stream; without an ID it takes effect each
// time. One with a used ID and another body fails with ErrKeyReused. A rejection is not an error: see Result.Refusal.
//
// A command waits up to three seconds for a service that is starting, and up to six for a due timer of its stream. It
// then fails with ErrNotReady.
func (s *Service) Command(ctx context.Context, in event.StoredEvent) (Result, error) {
	result, err := s.command(ctx, Input{StoredEvent: in})
	result.version = 0 // Programs compare results with literals.
	return result, err
}

func (s *Service) command(ctx context.Context, in Input) (Result, error) {
	current, err := s.awaitSession(ctx)
	if err != nil {
		return Result{}, err
	}
	if in.TraceParent == "" {
		in.TraceParent = spans.TraceParent(ctx)
	}
	result, err := current.writer.command(ctx, s.definition.streamOf(in.StoredEvent), in)
	if errors.Is(err, context.DeadlineExceeded) && current.writer.keyFailure.Load() != nil {
		err = fmt.Errorf("%w: the key topic %s does not exist: %w", personal.ErrUnavailable, s.definition.keys.Topic().Name, err)
	}
	return result, err
}

// startWait is shorter than the time that the gateway waits for a service's response.
const startWait = 3 * time.Second

// awaitSession returns the current session once it is ready.
func (s *Service) awaitSession(ctx context.Context) (*session, error) {
	for started := time.Now(); ; {
		s.mu.RLock()
		current := s.session
		s.mu.RUnlock()
		if current != nil && current.ready.Load() {
			return current, nil
		}
		if time.Since(started) >= startWait || sleep.For(ctx, inputsPoll) != nil {
			return nil, ErrNotReady
		}
	}
}

// Await returns when isDone does. It calls isDone again whenever something was folded.
func (s *Service) Await(ctx context.Context, isDone func(tx *state.Tx) (bool, error)) error {
	if s.definition.divided {
		return errDivided
	}
	return s.await(ctx, isDone)
}

func (s *Service) await(ctx context.Context, isDone func(tx *state.Tx) (bool, error)) error {
	for {
		s.mu.RLock()
		current := s.session
		s.mu.RUnlock()
		if current == nil {
			return ErrNotReady
		}
		_, changed := current.folded.Current()
		var done bool
		err := s.read(func(tx *state.Tx) (err error) {
			done, err = isDone(tx)
			return err
		})
		if done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-changed:
		}
	}
}

// Ready returns nil if the service has caught up and the log responds, otherwise the reason.
func (s *Service) Ready() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.session == nil {
		return ErrNotReady
	}
	if trouble := s.session.notices.trouble.Load(); trouble != nil {
		return *trouble
	}
	if !s.session.ready.Load() {
		if reason := s.session.notices.stallReason(); reason != "" {
			return fmt.Errorf("%w: %s", ErrNotReady, reason)
		}
		offsets, _ := s.session.folded.Current()
		return fmt.Errorf("%w: folded %d of %d events", ErrNotReady, offsets.Events(), s.session.target.Load())
	}
	err := cmp.Or(s.session.checkLag(), s.session.division.ready(), s.standing.ready())
	if reason := s.session.notices.stallReason(); err != nil && reason != "" {
		return fmt.Errorf("%w: %s", err, reason)
	}
	return err
}
