package notification

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

const (
	sendTimeout = 5 * time.Second
	// The pause between two attempts to use the queue doubles from firstPause to maxPause.
	firstPause = 50 * time.Millisecond
	maxPause   = 30 * time.Second
)

// Why the service waits.
const (
	waitsForStart  = "the queue is not declared yet"
	waitsForAccess = "the service's user needs Read and AlterConfigs on group " + Queue + ", Read on topic " + event.OrderEvents +
		" and Create and Read on topic " + DeadLetters + "; see 'stela acl allow'"
	waitsForOther = "the cluster rejects the queue; see the service's log"
)

// Config configures the service.
type Config struct {
	// Client accesses the log, and Mail the mail server. The service closes neither.
	Client  *client.Client
	Mail    *web.Client
	Topics  []client.Topic // created at the start if they do not exist
	Address string
	Listen  func(address string) (net.Listener, error) // default: TCP
	Guard   web.Guard                                  // stands before all routes; nil: none
	Logger  *slog.Logger                               // default: no logging
	// AllowedHosts are further host names of the server; see web.Server.AllowHosts.
	AllowedHosts []string
}

// A Service is one instance. Any number of them can share the queue.
type Service struct {
	config  Config
	web     *web.Server
	waiting atomic.Pointer[string] // why the workers do not run; "" if they do
	failing atomic.Bool            // the last mail could not be sent
	started time.Time              // since when the workers have been waiting
}

// New returns a service.
func New(config Config) *Service {
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Service{config: config, started: time.Now(), web: web.NewServer("stela-"+event.Notification, config.Logger)}
	s.setWaiting(waitsForStart)
	s.web.Protect(config.Guard)
	s.web.Trace(config.Client.TracerProvider())
	s.web.AllowHosts(config.Address, config.AllowedHosts)
	s.addRoutes()
	return s
}

// Run serves until ctx ends, and then returns nil.
func (s *Service) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	workers.Go(func() { s.keepWorking(ctx) })
	return s.web.Run(ctx, s.config.Address, s.config.Listen)
}

// keepWorking waits out every error of the queue, because an exit would stop the other services of
// the process, which do not need it. It logs a reason only when it differs from the previous one.
func (s *Service) keepWorking(ctx context.Context) {
	// On a new cluster, this saves waiting for the other services. A user who may only read the
	// topic cannot create it, and the queue reports whatever else is wrong.
	_ = s.config.Client.CreateTopics(ctx, s.config.Topics...)
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		err := s.work(ctx)
		if ctx.Err() != nil {
			return
		}
		if reason := reasonOf(err); s.setWaiting(reason) != reason {
			s.config.Logger.Warn("no confirmations are sent for now", "reason", reason, "error", err)
		}
		if sleep.For(ctx, pause) != nil {
			return
		}
	}
}

func reasonOf(err error) string {
	switch {
	case client.IsDenied(err):
		return waitsForAccess
	case client.IsUnknownTopic(err), client.IsUnknownQueue(err): // The other services create the topic.
		return waitsForStart
	}
	return waitsForOther
}

func (s *Service) setWaiting(reason string) (previous string) {
	if old := s.waiting.Swap(&reason); old != nil {
		return *old
	}
	return ""
}

func (s *Service) send(ctx context.Context, mail api.Mail) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	_, err := s.config.Mail.Do(ctx, web.Call{Method: http.MethodPost, Path: "/v1/mails", Body: mail})
	return err
}
