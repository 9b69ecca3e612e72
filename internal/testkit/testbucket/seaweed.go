package testbucket

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testcluster"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// NewSeaweedFS starts SeaweedFS as a process. It skips the test with -short. If the program is missing,
// it skips the test too, or fails it in CI.
func NewSeaweedFS(t testing.TB) Bucket {
	t.Helper()
	if testing.Short() {
		t.Skip("NOT TESTED with -short: no real S3 server is used; `make soak` does that")
	}
	program, dir := findWeed(t), t.TempDir()
	identities := filepath.Join(dir, "identities.json")
	const template = `{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin"]}]}`
	if err := os.WriteFile(identities, fmt.Appendf(nil, template, accessKey, secretKey), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=256", "-volume.max=100", "-volume.minFreeSpace=0",
		"-s3", "-s3.config=" + identities, "-s3.iam=false", "-s3.port.iceberg=0",
	}
	servers := []string{"s3", "master", "volume", "filer"}
	first := testport.Reserve(t, 2*len(servers))
	for i, server := range servers {
		port, grpc := first+2*i, first+2*i+1
		args = append(args, fmt.Sprintf("-%s.port=%d", server, port), fmt.Sprintf("-%s.port.grpc=%d", server, grpc))
		t.Cleanup(func() { // SeaweedFS always puts its sockets here, and leaves them when it is killed. Some do not exist.
			_ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-%d.sock", server, port))
			_ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", server, grpc))
		})
	}
	// Without the developer's variables and home, it finds no other credentials, proxy or configuration.
	weed, _ := testcluster.Run(t, process.Config{Path: program, Args: args, Dir: dir, Env: []string{"HOME=" + dir}})
	address := testport.Loopback(first)
	client, err := minio.New(address, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Region: "us-east-1", MaxRetries: 1})
	if err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "SeaweedFS creates a bucket", func(ctx context.Context) error {
		if err := testcluster.Exited(weed); err != nil {
			t.Fatal(err)
		}
		return client.MakeBucket(ctx, Name, minio.MakeBucketOptions{})
	})
	// The volume server may register after the gateway is up. Only a large object needs it.
	testcluster.Eventually(t, "SeaweedFS stores an object", func(ctx context.Context) error {
		const size = 1 << 20
		if _, err := client.PutObject(ctx, Name, "probe", bytes.NewReader(make([]byte, size)), size, minio.PutObjectOptions{}); err != nil {
			return err
		}
		return client.RemoveObject(ctx, Name, "probe", minio.RemoveObjectOptions{})
	})
	return Bucket{Endpoint: "http://" + address}
}

// findWeed prefers the program that internal/clients/install provides to one in PATH.
func findWeed(t testing.TB) string {
	t.Helper()
	base := cmp.Or(os.Getenv("STELA_CLIENTS"), filepath.Join(os.Getenv("HOME"), ".cache", "stela-clients"))
	for _, name := range []string{filepath.Join(base, "seaweedfs", "env", "bin", "weed"), "weed"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	const text = "NOT TESTED: SeaweedFS is not installed, so no real S3 server is used; run `make setup` or put weed into PATH"
	if os.Getenv("CI") == "true" {
		t.Fatal(text)
	}
	t.Skip(text)
	return ""
}
