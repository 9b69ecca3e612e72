package endurance

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/client"
)

// runWorker appends one result for each job, like the workers in the other languages.
func runWorker() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := work(ctx); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func work(ctx context.Context) error {
	certificates, err := client.ReadCertificates(os.Getenv("CERTS"))
	if err != nil {
		return err
	}
	c, err := client.New(client.Config{
		Brokers: strings.Split(os.Getenv("BROKERS"), ","), HTTP: strings.Split(os.Getenv("NODES"), ","), Logger: slog.Default(),
		Security: client.Security{TLS: certificates, User: "app", Password: os.Getenv("PASSWORD")},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Queue("workers").Work(ctx, client.WorkerConfig{Topic: "jobs"}, func(ctx context.Context, m *client.Message) error {
		_, err := c.Stream("results", string(m.Value)).Handle(ctx, client.Command{ID: "job", Decide: func([]client.Event) ([]client.Event, error) {
			return []client.Event{{Type: "go", Source: "/workers"}}, nil
		}})
		return err
	})
}

func (s *site) startWorkers() workload {
	s.stela("topic", "create", "jobs", "results", "-p", "3", "-c", "eventstore.enable=true")
	s.stela("queue", "create", "workers", "-t", "jobs", "--dead-letters", "dlq.jobs")
	languages := map[string][]string{
		"go":         {"", "worker"},
		"python":     {repository + "client/python/.venv/bin/python", repository + "client/python/test/worker.py"},
		"typescript": {"node", repository + "client/typescript/build/test/worker.js"},
	}
	for i := range 2 {
		for _, language := range []string{"go", "python", "typescript"} {
			p := s.newProgram(fmt.Sprint(language, "-", i+1), languages[language][0], languages[language][1])
			p.spared, p.Env = i == 0, append(p.Env, "BROKERS="+strings.Join(s.config.Brokers, ","), "NODES="+strings.Join(s.config.HTTP, ","),
				"CERTS="+path("app-certs"), "PASSWORD="+s.config.Security.Password, "PYTHONPATH="+repository+"client/python")
			s.startClient(p)
		}
	}
	const streams = 10
	c, jobs := s.client(), 0
	s.discardStates = append(s.discardStates, func() { c = s.client() })
	return workload{
		load: s.every(time.Second/3, &jobs, func(ctx context.Context) error {
			job := client.Event{ID: fmt.Sprint(jobs), Type: "job", Source: "/endurance", Data: fmt.Append(nil, jobs)}
			_, err := c.Stream("jobs", fmt.Sprint(jobs%streams)).Append(ctx, client.Expected(jobs/streams-1), job)
			return err
		}),
		audit: func() { s.auditJobs(c, jobs, len(languages)) },
	}
}

func (s *site) auditJobs(c *client.Client, jobs, languages int) {
	s.eventually("the jobs", func(ctx context.Context) error {
		status, err := c.Queue("workers").Describe(ctx)
		if err == nil && (status.Backlog > 0 || status.Accepted != int64(jobs)) {
			err = fmt.Errorf("got %+v, want %d accepted", status.QueueCounts, jobs)
		}
		return err
	})
	results, byLanguage := map[string]int{}, map[string]int{}
	s.replay("results", func(r client.Record) error {
		language, _ := r.Header("ce_type")
		results[string(r.Key)]++
		byLanguage[string(language)]++
		return nil
	})
	for n := range jobs {
		if got := results[fmt.Sprint(n)]; got != 1 {
			s.t.Fatalf("job %d has %d results", n, got)
		}
	}
	if s.logf("workers: %d jobs: %v", jobs, byLanguage); len(byLanguage) != languages {
		s.t.Error("the workers of one language have done nothing")
	}
}
