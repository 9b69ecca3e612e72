package simtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/schemas/evolution"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

// withSchemas names a scenario that runs only if it is named.
const withSchemas = "schemas"

const (
	schemaEpisodes = 4
	schemaClients  = 4
	sharedSubjects = 3
	// forgottenWithin is how soon compaction removes a schema's records, and then its tombstone.
	forgottenWithin = 2 * time.Minute
)

// A schemaRun registers and deletes schemas on all nodes under faults. It then continues in two restores of one
// backup, and in a node that takes over. No id may name two schemas in any of these histories.
type schemaRun struct {
	*run
	mu      sync.Mutex     // guards the fields below
	texts   map[int]string // by id, from all histories
	places  map[string]int // the ids of the shared subjects' versions in the present history, by path
	kept    []int          // the ids of those versions, which are never deleted
	written int            // schemas so far
}

func (r *run) runSchemas(ctx context.Context) error {
	c := NewCluster(3, 1+r.random.IntN(2), r.cluster.logger)
	c.SnapshotOften()
	c.store, c.backupRetention = newObjectStore(r.Seed), backup.DefaultRetention
	s := &schemaRun{
		run:   &run{Result: r.Result, cluster: c, random: r.random, start: r.start, progress: r.progress},
		texts: map[int]string{}, places: map[string]int{},
	}
	defer func() { r.Violations = append(r.Violations, c.Problems()...) }()
	for _, step := range []func(context.Context) error{s.begin, s.suffer, s.forgetNewest, s.restoreTwice, s.takeOver} {
		if err := step(ctx); err != nil || len(c.Problems()) > 0 {
			return err
		}
	}
	return nil
}

func withRegistry(config *server.Config) {
	config.BrokerConfigs["schema.registry.enable"], config.ParseSchema = "true", evolution.Parse
}

func (s *schemaRun) begin(ctx context.Context) error {
	for _, m := range s.cluster.machines {
		m.flags = withRegistry
	}
	// Virtual time starts where the terms of a new history count from, and real clocks are past that.
	if err := errors.Join(sleep.For(ctx, time.Minute), s.cluster.AwaitQuiescence()); err != nil {
		return err
	}
	s.work = s.cluster.NewWorkload(nil, s.Seed)
	kafka, err := kgo.NewClient(s.work.options()...)
	if err != nil {
		return err
	}
	defer kafka.Close()
	configs := compactedConfigs()
	configs["delete.retention.ms"], configs["min.cleanable.dirty.ratio"] = new("10000"), new("0")
	if _, err := kadm.NewClient(kafka).CreateTopic(ctx, 1, -1, configs, "_schemas"); err != nil {
		return fmt.Errorf("create the registry's topic: %w", err)
	}
	web := s.work.webClient(s.random)
	defer web.CloseIdleConnections()
	return insist(ctx, "set the level", func() bool {
		return web.askRegistry(ctx, http.MethodPut, "/config", `{"compatibility":"NONE"}`, &struct{}{}) == http.StatusOK
	})
}

// askRegistry sends a request to a random node. It returns the status of the response, or 0 if there is none.
func (c *webClient) askRegistry(ctx context.Context, method, path, body string, result any) int {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.addresses[c.random.IntN(len(c.addresses))]+"/schema-registry"+path, strings.NewReader(body))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	response, err := c.Do(request)
	if err != nil {
		return 0
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusOK && json.NewDecoder(response.Body).Decode(result) != nil {
		return 0
	}
	return response.StatusCode
}

// insist repeats an attempt until it succeeds.
func insist(ctx context.Context, what string, attempt func() bool) error {
	for start := time.Now(); !attempt(); {
		if time.Since(start) > recoverWithin || sleep.For(ctx, time.Second) != nil {
			return fmt.Errorf("%s: no success within %s", what, recoverWithin)
		}
	}
	return nil
}

func (s *schemaRun) newText() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written++
	return fmt.Sprintf(`{"type":"fixed","name":"F%d","size":1}`, s.written)
}

// note records that a client was told the text of an id.
func (s *schemaRun) note(id int, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known, ok := s.texts[id]; ok && known != text {
		s.cluster.problem("id %d names both %s and %s", id, known, text)
	}
	s.texts[id] = text
}

// register returns the path of the version, or "" after a failure.
func (s *schemaRun) register(ctx context.Context, web *webClient, subject, text string) (path string, id int) {
	var result struct{ ID, Version int }
	switch status := web.askRegistry(ctx, http.MethodPost, "/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema":%q}`, text), &result); status {
	case http.StatusOK:
		s.note(result.ID, text)
		return fmt.Sprintf("/subjects/%s/versions/%d", subject, result.Version), result.ID
	case 0, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
	default:
		s.cluster.problem("a registration in %s got status %d", subject, status)
	}
	return "", 0
}

// keep registers a schema that is never deleted.
func (s *schemaRun) keep(ctx context.Context, web *webClient) bool {
	path, id := s.register(ctx, web, fmt.Sprint("shared-", web.random.IntN(sharedSubjects)), s.newText())
	if path == "" {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if other, ok := s.places[path]; ok {
		s.cluster.problem("%s has both id %d and id %d", path, other, id)
	}
	s.places[path], s.kept = id, append(s.kept, id)
	s.Acks++
	return true
}

// discard registers a schema in a subject of its own, and deletes that permanently.
func (s *schemaRun) discard(ctx context.Context, web *webClient) bool {
	subject := fmt.Sprint("passing-", web.random.Uint64())
	path, _ := s.register(ctx, web, subject, s.newText())
	return path != "" && web.askRegistry(ctx, http.MethodDelete, "/subjects/"+subject, "", &[]int{}) == http.StatusOK &&
		web.askRegistry(ctx, http.MethodDelete, "/subjects/"+subject+"?permanent=true", "", &[]int{}) == http.StatusOK
}

// read asks for an id that was acknowledged in the present history.
func (s *schemaRun) read(ctx context.Context, web *webClient, id int) bool {
	var result struct{ Schema string }
	switch web.askRegistry(ctx, http.MethodGet, fmt.Sprint("/schemas/ids/", id), "", &result) {
	case http.StatusOK:
		s.note(id, result.Schema)
		return true
	case http.StatusNotFound:
		s.cluster.problem("LOST: id %d was acknowledged, and is not found", id)
	}
	return false
}

// use is a client. All clients act at the same instants, so that their requests race.
func (s *schemaRun) use(ctx context.Context, random *rand.Rand) {
	web := s.work.webClient(random)
	defer web.CloseIdleConnections()
	const interval = 2 * time.Second
	for sleep.For(ctx, interval-time.Since(s.start)%interval) == nil {
		if random.IntN(4) == 0 {
			s.discard(ctx, web)
		} else {
			s.keep(ctx, web)
		}
		s.mu.Lock()
		newest := slices.Clone(s.kept[max(0, len(s.kept)-1):])
		s.Reads += len(newest)
		s.mu.Unlock()
		for _, id := range newest {
			s.read(ctx, web, id)
		}
	}
}

// underLoad runs clients while do runs.
func (s *schemaRun) underLoad(ctx context.Context, do func() error) error {
	ctx, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for range schemaClients {
		random := rand.New(rand.NewPCG(s.random.Uint64(), 1200))
		clients.Go(func() { s.use(ctx, random) }) // ends with stop
	}
	return errors.Join(sleep.For(ctx, 5*time.Second), do())
}

func (s *schemaRun) suffer(ctx context.Context) error {
	kinds := slices.DeleteFunc(faults(), func(f fault) bool {
		return !slices.Contains([]string{"power", "power-all", "kill", "kill-at-step", "pause", "partition", "one-way", "lost-index", "lost-disk"}, f.name)
	})
	for range schemaEpisodes {
		err := s.underLoad(ctx, func() error {
			return errors.Join(s.inject(kinds[s.random.IntN(len(kinds))], s.random), s.cluster.AwaitQuiescence())
		})
		if err != nil {
			return err
		}
	}
	return s.checkPlaces(ctx)
}

// checkPlaces checks that every node has the acknowledged versions, and no id for two schemas.
func (s *schemaRun) checkPlaces(ctx context.Context) error {
	web := s.work.webClient(s.random)
	defer web.CloseIdleConnections()
	for _, address := range s.work.httpAddresses {
		var all []struct {
			Subject, Schema string
			Version, ID     int
		}
		web.addresses = []string{address}
		if err := insist(ctx, "list the schemas", func() bool { return web.askRegistry(ctx, http.MethodGet, "/schemas", "", &all) == http.StatusOK }); err != nil {
			return err
		}
		found := map[string]int{}
		for _, v := range all {
			s.note(v.ID, v.Schema)
			found[fmt.Sprintf("/subjects/%s/versions/%d", v.Subject, v.Version)] = v.ID
		}
		for path, id := range s.places {
			if found[path] != id {
				s.cluster.problem("LOST: %s had id %d, and has %d on %s", path, id, found[path], address)
			}
		}
	}
	return nil
}

// forgetNewest deletes the schema with the highest id, and restarts all nodes once its records are gone.
func (s *schemaRun) forgetNewest(ctx context.Context) error {
	web := s.work.webClient(s.random)
	defer web.CloseIdleConnections()
	if err := insist(ctx, "delete a schema", func() bool { return s.discard(ctx, web) }); err != nil {
		return err
	}
	for start := time.Now(); time.Since(start) < forgottenWithin; time.Sleep(10 * time.Second) { // Compaction keeps the newest record.
		web.askRegistry(ctx, http.MethodPut, "/config", `{"compatibility":"NONE"}`, &struct{}{})
	}
	s.cluster.CrashAll(s.random, func() int { return 0 })
	if err := s.cluster.AwaitQuiescence(); err != nil {
		return err
	}
	return errors.Join(insist(ctx, "register after the compaction", func() bool { return s.keep(ctx, web) }), s.checkPlaces(ctx))
}

// continueIn registers schemas in a cluster that has gone back. That has the first ids of those that were kept.
func (s *schemaRun) continueIn(ctx context.Context, web *webClient, survivors int) error {
	defer web.CloseIdleConnections()
	s.places = map[string]int{}
	for _, id := range s.kept[max(0, survivors-3):survivors] {
		if err := insist(ctx, "read an old id", func() bool { return s.read(ctx, web, id) }); err != nil {
			return err
		}
	}
	for range 20 {
		if err := insist(ctx, "register in a new history", func() bool { return s.keep(ctx, web) }); err != nil {
			return err
		}
	}
	s.kept, s.places = s.kept[:survivors], map[string]int{}
	return nil
}

func (s *schemaRun) restoreTwice(ctx context.Context) error {
	time.Sleep(backedUpWithin)
	objects, survivors := s.cluster.store.copy(), len(s.kept)
	if err := s.underLoad(ctx, func() error { return nil }); err != nil {
		return err
	}
	for range 2 {
		c := s.cluster.another(1, "restored")
		c.machine(1).flags = withRegistry
		from, err := backup.Open(ctx, storeClient{store: objects}, time.Time{})
		if err == nil {
			_, err = server.Restore(ctx, from, c.restoreConfig(1))
			c.Disk(1).Detach()
		}
		if err == nil {
			err = c.AwaitQuiescence()
		}
		if err == nil {
			err = s.continueIn(ctx, c.NewWorkload(nil, 0).webClient(s.random), survivors)
		}
		if err = errors.Join(err, c.StopAll(), sleep.For(ctx, 10*time.Second)); err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		s.Restores++
		s.Violations = append(s.Violations, c.Problems()...)
	}
	return nil
}

// takeOver continues with a node that has missed the last registrations.
func (s *schemaRun) takeOver(ctx context.Context) error {
	const standby = 3
	c, survivors := s.cluster, len(s.kept)
	c.Kill(standby)
	if err := s.underLoad(ctx, func() error { return sleep.For(ctx, 5*time.Second) }); err != nil {
		return err
	}
	c.CrashAll(s.random, func() int { return 0 })
	_, err := server.Recover(server.RecoverConfig{
		Data: dataFolder, Storage: c.Disk(standby).StartProcess(), Logger: c.logger, Accept: true,
		TakeOver: &server.TakeOver{Network: c.Pipes.Host(hostOf(standby))},
	})
	if c.Disk(standby).Detach(); err != nil {
		return fmt.Errorf("take over: %w", err)
	}
	c.store = nil
	if err := errors.Join(c.Boot(standby), c.AwaitReady(readyTimeout)); err != nil {
		return err
	}
	web := s.work.webClient(s.random)
	web.addresses = web.addresses[standby-1:]
	return errors.Join(s.continueIn(ctx, web, survivors), c.StopAll())
}
