package linkcmd

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/link"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/sleep"
)

// linkGC is the link's GOGC. Its live heap is so small that the default would collect after every few
// fetches, and drop the clients' pooled buffers.
const linkGC = 300

type linkRun struct {
	linkFlags
	dryRun             bool
	metrics, logFormat string
}

func newLinkRun(g *cli.Globals) *cobra.Command {
	c := &linkRun{Globals: g}
	cmd := &cobra.Command{
		Use:   "run --from ADDRESSES",
		Short: "Copy topics, configs and groups' offsets until interrupted",
		Long: `Copy a Kafka cluster's committed records with their offsets, the topics' configs
and the consumer groups' offsets, and keep following them. Nothing is written to
the source. The copies are closed to producers until 'stela link promote'.

The command keeps no state of its own. After any interruption, run it again.`,
		Example: `  stela link run --from kafka-1:9092
  stela link run --from-config client.properties --dry-run
  stela link run --from kafka-1:9092 --topics 'orders,billing-*' --rate 50MiB`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context()) },
	}
	c.addFlags(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&c.dryRun, "dry-run", false, "only say how much would be copied, whether it fits, and what stays behind")
	flags.Var((*cli.ByteCount)(&c.config.Rate), "rate", "copy at most this much per second; 0 for no limit")
	flags.BoolVar(&c.config.SkipLost, "skip-lost", false, "go on if the source has deleted records before they were copied")
	flags.StringVar(&c.metrics, "metrics", "", "serve /metrics at this `address`, without a login")
	flags.StringVar(&c.logFormat, "log-format", "text", "text or json")
	command.MarkConfirmations(cmd, "skip-lost")
	return cmd
}

func (c *linkRun) run(ctx context.Context) (err error) {
	if c.config.Logger, err = command.NewLogger(c.Err, "info", c.logFormat); err != nil {
		return err
	}
	l, done, err := c.open(ctx, true)
	if err != nil {
		return err
	}
	defer done()
	if c.dryRun {
		return c.plan(ctx, l)
	}
	if _, isSet := c.Getenv("GOGC"); !isSet {
		defer debug.SetGCPercent(debug.SetGCPercent(linkGC))
	}
	command.SurviveClosedOutput()
	var running sync.WaitGroup
	defer running.Wait()
	if c.metrics != "" {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", c.metrics)
		if err != nil {
			return command.WithHint(err, "give --metrics a free address, such as 127.0.0.1:9650")
		}
		running.Go(func() { serveLinkMetrics(ctx, listener, l) })
	}
	running.Go(func() { logLinkProgress(ctx, c.config.Logger, l) })
	l.Run(ctx)
	return nil
}

func serveLinkMetrics(ctx context.Context, listener net.Listener, l *link.Link) {
	registry, routes := metrics.NewRegistry(), http.NewServeMux()
	l.Observe(registry)
	routes.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", metrics.ContentType)
		_ = registry.Write(w) // The scraper has left.
	})
	server := &http.Server{Handler: routes, ReadHeaderTimeout: cli.ResponseTimeout}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	_ = server.Serve(listener) // It returns when ctx ends.
}

// A linkSample sums up the topics at one time.
type linkSample struct {
	at                    time.Time
	bytes, copied, behind int64
	topics                map[link.State]int
}

func sampleLink(status *link.Status, bytes int64) linkSample {
	s := linkSample{at: time.Now(), bytes: bytes, topics: map[link.State]int{}}
	for _, t := range status.Topics {
		if s.topics[t.State]++; t.State != link.Stopped {
			s.copied, s.behind = s.copied+t.Copied, s.behind+t.Behind
		}
	}
	return s
}

const linkCopying = "copying"

// describe returns the line for the progress since an earlier sample, which may be older than the last one.
func (s linkSample) describe(earlier, last linkSample) (message string, attributes []any) {
	for _, state := range []link.State{link.Copying, link.Unlinked, link.Unavailable, link.Stalled, link.Stopped, link.Promoted} {
		if s.topics[state] > 0 {
			attributes = append(attributes, "topics_"+string(state), s.topics[state])
		}
	}
	waiting := s.topics[link.Unlinked] + s.topics[link.Unavailable] + s.topics[link.Stalled]
	if s.topics[link.Copying]+s.topics[link.Stopped]+waiting == 0 {
		return "nothing to copy", attributes
	}
	seconds := s.at.Sub(earlier.at).Seconds()
	attributes = append(attributes, "behind", s.behind, "rate", backups.Bytes(int64(float64(s.bytes-earlier.bytes)/seconds))+"/s")
	if s.topics[link.Stalled] > 0 && s.bytes == last.bytes {
		return "waiting for stalled topics", attributes
	}
	if s.topics[link.Unavailable] > 0 {
		return linkCopying, attributes // The sums are incomplete.
	}
	// While producers write, the link is always a little behind. It keeps up if it has all that was there last time.
	if waiting == 0 && (s.behind == 0 || last.topics != nil && s.copied >= last.copied+last.behind) {
		if s.topics[link.Stopped] > 0 {
			return "waiting for stopped topics", attributes
		}
		return "caught up", attributes
	}
	left := "unknown"
	if gained := earlier.behind - s.behind; gained > 0 {
		left = (time.Duration(seconds*float64(s.behind)/float64(gained)) * time.Second).String()
	}
	return linkCopying, append(attributes, "done", fmt.Sprintf("%d%%", 100*s.copied/max(s.copied+s.behind, 1)), "left", left)
}

// logLinkProgress writes a line every two seconds while there is a backlog, and otherwise every minute.
func logLinkProgress(ctx context.Context, logger *slog.Logger, l *link.Link) {
	const window = 15 // samples
	var (
		samples  []linkSample
		last     linkSample
		previous *link.Status
		logged   string
		loggedAt time.Time
	)
	for earlier := (linkSample{at: time.Now()}); sleep.For(ctx, cli.ProgressAfter) == nil; {
		status, bytes := l.Progress()
		if status == nil {
			logger.Info("comparing the clusters")
		}
		if status == previous {
			continue
		}
		sample := sampleLink(status, bytes)
		if message, attributes := sample.describe(earlier, last); message == linkCopying || message != logged || time.Since(loggedAt) > time.Minute {
			logger.Info(message, attributes...)
			logged, loggedAt = message, time.Now()
		}
		samples = append(samples[max(len(samples)-window, 0):], sample)
		earlier, last, previous = samples[0], sample, status
	}
}
