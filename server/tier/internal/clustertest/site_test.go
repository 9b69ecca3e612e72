package clustertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// settled is enough virtual time for the nodes to check their location, upload and delete.
const settled = 10 * time.Second

// A site is a cluster whose nodes each reach the tier through a link, as through a mount point.
type site struct {
	*testcluster.Virtual

	t        *testing.T
	root     string
	location string // the name that the nodes have for the tier, or "" for none
	onDisk   bool
	grace    time.Duration

	partitions int32 // of the topic t
	written    int

	denied      atomic.Value // the method that the store rejects
	listings    atomic.Int64 // of partitions
	deleteDelay atomic.Int64 // the time.Duration that the deletion of a slice takes
	onSlice     func() error // is called before each upload of a slice, unless it is nil
}

func eachSite[T any](t *testing.T, cases map[string]T, test func(*site, T)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { test(&site{t: t, root: t.TempDir(), location: "tier"}, c) })
		})
	}
}

func (s *site) path(parts ...any) string { return filepath.Join(s.root, fmt.Sprint(parts...)) }

func (s *site) check(errs ...error) {
	s.t.Helper()
	if err := errors.Join(errs...); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) start(nodes int) {
	s.mount("share", 1, 2, 3)
	s.Virtual = testcluster.NewVirtual(s.t, nodes, func(config *server.Config) {
		if s.location != "" {
			store := siteStore{blob.Directory(s.path("mount", config.Node)), s}
			config.Tier = server.Tier{Location: s.location, Store: store, Grace: cmp.Or(s.grace, -1), SliceBytes: 1, MarkInterval: time.Second}
		}
		if s.onDisk {
			config.Storage, config.Data = testcluster.RealDisk(), s.path("data", config.Node)
		}
	})
}

// stagger restarts three nodes so that they check the tier at different times, as on real machines.
// Otherwise the scheduler decides whether one node's second check precedes another's first.
func (s *site) stagger() {
	s.StopAll()
	for node := range 3 {
		s.Start(node + 1)
		time.Sleep(time.Second / 3)
	}
	s.AwaitReady()
}

func (s *site) mount(dir string, nodes ...int) {
	synctest.Wait()
	for _, node := range nodes {
		s.check(os.MkdirAll(s.path(dir), 0o700), os.RemoveAll(s.path("mount", node)), os.Symlink(s.path(dir), s.path("mount", node)))
	}
}

func (s *site) copy(from, to string) {
	synctest.Wait()
	s.check(os.RemoveAll(s.path(to)), os.CopyFS(s.path(to), os.DirFS(s.path(from))))
}

func (s *site) glob(pattern string) []string {
	synctest.Wait()
	found, _ := filepath.Glob(s.path(pattern))
	return found
}

func (s *site) kafka(options ...kgo.Opt) *kgo.Client {
	common, err := s.ClientConfig().KafkaOptions()
	s.check(err)
	c, err := kgo.NewClient(append(append(common, kgo.RecordPartitioner(kgo.ManualPartitioner())), options...)...)
	s.check(err)
	s.t.Cleanup(c.Close)
	return c
}

// create creates the topic t, of which each shard has two partitions or more.
func (s *site) create() { s.createWith(6) }

func (s *site) createWith(partitions int32) {
	s.partitions = partitions
	configs := map[string]*string{"remote.storage.enable": new("true"), "local.retention.ms": new("0")}
	_, err := kadm.NewClient(s.kafka()).CreateTopic(s.t.Context(), partitions, -1, configs, "t")
	s.check(err)
}

func (s *site) deleteTopic() {
	_, err := kadm.NewClient(s.kafka()).DeleteTopic(s.t.Context(), "t")
	s.check(err)
	s.written = 0
	time.Sleep(settled)
}

// write adds a record to each partition, and leaves time for its upload.
func (s *site) write() {
	c := s.kafka()
	for partition := range s.partitions {
		s.check(c.ProduceSync(s.t.Context(), &kgo.Record{Topic: "t", Partition: partition}).FirstErr())
		s.written++
	}
	time.Sleep(settled)
}

func (s *site) wantAllRecords() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*settled)
	defer cancel()
	c := s.kafka(kgo.ConsumeTopics("t"))
	defer c.Close()
	for got := 0; got < s.written; got += c.PollFetches(ctx).NumRecords() {
		if ctx.Err() != nil {
			s.t.Fatalf("read %d of %d records", got, s.written)
		}
	}
}

func (s *site) wantSlices(dir string, want int) {
	s.t.Helper()
	if got := len(s.glob(dir + "/shard-*/*/*.records")); got != want {
		s.t.Fatalf("%s has %d slices, want %d: %s", dir, got, want, s.ask(http.MethodGet, "/v1/cluster/health"))
	}
}

// ask sends a request to node 1, and checks that the response has some texts.
func (s *site) ask(method, path string, want ...string) string {
	s.t.Helper()
	web, _ := s.ClientConfig().HTTPClient()
	defer web.CloseIdleConnections()
	request, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.HTTP(1)+path, http.NoBody)
	s.check(err)
	response, err := web.Do(request)
	s.check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	s.check(err)
	for _, text := range want {
		if !strings.Contains(string(body), text) {
			s.t.Fatalf("%s lacks %q: %.700s", path, text, body)
		}
	}
	return string(body)
}

func (s *site) wantHealth(want ...string) string {
	s.t.Helper()
	return s.ask(http.MethodGet, "/v1/cluster/health", want...)
}

func (s *site) adopt(query, want string) {
	s.t.Helper()
	s.ask(http.MethodPut, "/v1/tier/adoption"+query, want)
}

type siteStore struct {
	blob.Store

	site *site
}

func (s siteStore) Put(ctx context.Context, key string, data []byte) error {
	if s.site.denied.Load() == http.MethodPut {
		return os.ErrPermission
	}
	if s.site.onSlice != nil && strings.HasSuffix(key, ".records") {
		if err := s.site.onSlice(); err != nil {
			return err
		}
	}
	return s.Store.Put(ctx, key, data)
}

func (s siteStore) Delete(ctx context.Context, key string) error {
	if s.site.denied.Load() == http.MethodDelete {
		return os.ErrPermission
	}
	if delay := time.Duration(s.site.deleteDelay.Load()); delay > 0 && strings.HasSuffix(key, ".records") {
		if err := sleep.For(ctx, delay); err != nil {
			return err
		}
	}
	return s.Store.Delete(ctx, key)
}

func (s siteStore) List(ctx context.Context, dir string) ([]blob.Entry, error) {
	if strings.HasPrefix(dir, "shard-") && strings.Count(dir, "/") == 2 {
		s.site.listings.Add(1)
	}
	return s.Store.List(ctx, dir)
}
