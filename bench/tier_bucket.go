package bench

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/seaweed"
	"github.com/stela-db/stela/internal/sleep"
)

// A slowBucket is a proxy in front of SeaweedFS that delays each request. Its Store uses the proxy too.
type slowBucket struct {
	blob.Store

	delay   time.Duration
	forward *httputil.ReverseProxy
	// These fields count the reads of objects, and the bytes of objects in both directions.
	reads, downloaded, uploaded atomic.Int64
}

func (b *slowBucket) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	if sleep.For(request.Context(), b.delay) == nil {
		b.forward.ServeHTTP(w, request)
	}
}

func (b *slowBucket) count(response *http.Response) error {
	if request := response.Request; request.Method == http.MethodPut {
		b.uploaded.Add(request.ContentLength)
	} else if request.Method == http.MethodGet && request.URL.RawQuery == "" {
		b.reads.Add(1)
		b.downloaded.Add(response.ContentLength)
	}
	return nil
}

// slices returns the keys of the slices below a directory.
func (b *slowBucket) slices(ctx context.Context, dir string) (keys []string, err error) {
	entries, err := b.List(ctx, dir)
	for _, e := range entries {
		if strings.HasSuffix(e.Name, "/") {
			below, listErr := b.slices(ctx, dir+e.Name)
			keys, err = append(keys, below...), errors.Join(err, listErr)
		} else if kind := filepath.Ext(e.Name); kind == ".records" || kind == ".events" {
			keys = append(keys, dir+e.Name)
		}
	}
	return keys, err
}

// A tiered is a turn with new nodes and their bucket.
type tiered struct {
	*run

	nodes  *clusterInstance
	bucket *slowBucket
}

// withTier starts SeaweedFS, the proxy and nodes with additional flags, and removes them after use.
func (r *run) withTier(ctx context.Context, use func(*tiered, context.Context) error, flags ...string) error {
	r.reportProgress("start", 0)
	instance, err := r.prepare(ctx, r.peer, r.config.Nodes)
	if err != nil {
		return err
	}
	defer instance.close()
	const nodePorts = 100 // The nodes have chosen theirs, but do not listen yet.
	weed := &seaweed.Server{Dir: filepath.Join(instance.dir, "bucket"), Bucket: "bench", Output: instance.log}
	weed.Port, err = process.FreePorts(host, r.Port+nodePorts, seaweed.Ports)
	if err = errors.Join(err, os.Mkdir(weed.Dir, 0o700)); err != nil {
		return err
	}
	defer weed.Kill()
	if err := weed.Start(ctx); err != nil {
		return err
	}
	bucket := &slowBucket{delay: r.config.Delay}
	endpoint, stop, err := bucket.listen(weed)
	if err != nil {
		return err
	}
	defer stop()
	location := "s3://" + weed.Bucket + "/tier?endpoint=" + endpoint
	if bucket.Store, err = blob.Open(location, func(name string) string { return seaweed.Getenv(endpoint, name) }); err != nil {
		return err
	}
	// SeaweedFS can take ten seconds for its first object, during which the nodes would upload nothing.
	if err := errors.Join(bucket.Put(ctx, "warm-up", make([]byte, 1)), bucket.Delete(ctx, "warm-up")); err != nil {
		return err
	}
	for _, node := range instance.Nodes {
		node.Command.Args = append(append(node.Command.Args, "--tier", location), flags...)
		node.Command.Env = append(process.Environment(), seaweed.Env(endpoint)...)
	}
	if _, err := instance.startAll(ctx); err != nil {
		return err
	}
	return use(&tiered{r, instance, bucket}, ctx)
}

func (b *slowBucket) listen(weed *seaweed.Server) (endpoint string, stop func(), err error) {
	listener, err := net.Listen("tcp", host+":0")
	if err != nil {
		return "", nil, err
	}
	b.forward = httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: weed.Address()})
	b.forward.Transport, b.forward.ModifyResponse = &http.Transport{MaxIdleConnsPerHost: 256, DisableCompression: true}, b.count
	b.forward.ErrorLog = slog.NewLogLogger(slog.NewTextHandler(weed.Output, nil), slog.LevelWarn)
	server := &http.Server{Handler: b}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // It ends with stop.
	return "http://" + listener.Addr().String(), func() {
		_ = server.Close() // The turn is over.
		serving.Wait()
	}, nil
}
