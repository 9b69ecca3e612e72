// Package seaweed runs SeaweedFS on loopback, as a real S3 server for tests and the benchmark.
package seaweed

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/sleep"
)

// The static credentials that a server accepts.
const (
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// Ports is how many consecutive ports a server needs.
const Ports = 2 * len(roles)

const (
	startTimeout = 2 * time.Minute
	probePause   = 100 * time.Millisecond
)

var roles = [...]string{"s3", "master", "volume", "filer"}

// ErrNotInstalled is the error of Start if the program is missing.
var ErrNotInstalled = errors.New("SeaweedFS is not installed; run `tests/clients/install seaweedfs` or put weed into PATH")

// A Server has one bucket, and keeps its objects across restarts.
type Server struct {
	Dir    string // an existing directory for the data
	Port   int    // the first of its Ports, which serves S3
	Bucket string
	Output io.Writer

	process *process.Process
}

// Address returns the host and port that serve S3.
func (s *Server) Address() string { return fmt.Sprintf("127.0.0.1:%d", s.Port) }

// Start returns when the bucket accepts objects. The caller calls Kill, also after an error.
func (s *Server) Start(ctx context.Context) error {
	program, err := find()
	if err != nil {
		return err
	}
	identities := filepath.Join(s.Dir, "identities.json")
	const template = `{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin"]}]}`
	if err := os.WriteFile(identities, fmt.Appendf(nil, template, AccessKey, SecretKey), 0o600); err != nil {
		return err
	}
	args := []string{
		"-logtostderr", "server", "-dir=" + s.Dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=0",
		"-s3", "-s3.config=" + identities, "-s3.iam=false", "-s3.port.iceberg=0",
	}
	for i, role := range roles {
		args = append(args, fmt.Sprintf("-%s.port=%d", role, s.Port+2*i), fmt.Sprintf("-%s.port.grpc=%d", role, s.Port+2*i+1))
	}
	// Without the developer's variables and home, it finds no other credentials, proxy or configuration.
	if s.process, err = process.Start(process.Config{Path: program, Args: args, Dir: s.Dir, Env: []string{"HOME=" + s.Dir}, Output: s.Output}); err != nil {
		return err
	}
	return s.awaitBucket(ctx)
}

// find prefers the program that tests/clients/install provides to one in PATH.
func find() (string, error) {
	base := cmp.Or(os.Getenv("STELA_CLIENTS"), filepath.Join(os.Getenv("HOME"), ".cache", "stela-clients"))
	for _, name := range []string{filepath.Join(base, "seaweedfs", "env", "bin", "weed"), "weed"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", ErrNotInstalled
}

func (s *Server) awaitBucket(ctx context.Context) error {
	client, err := minio.New(s.Address(), &minio.Options{Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), Region: "us-east-1", MaxRetries: 1})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		if err = s.probe(ctx, client); err == nil {
			return nil
		}
		if !s.process.Running() || sleep.For(ctx, probePause) != nil {
			return fmt.Errorf("start SeaweedFS: %w", err)
		}
	}
}

func (s *Server) probe(ctx context.Context, client *minio.Client) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout/4)
	defer cancel()
	err := client.MakeBucket(ctx, s.Bucket, minio.MakeBucketOptions{})
	if err != nil && !strings.HasPrefix(minio.ToErrorResponse(err).Code, "BucketAlready") {
		return err
	}
	// The volume server may register after the gateway is up. Only a large object needs it.
	const size = 1 << 20
	if _, err := client.PutObject(ctx, s.Bucket, "probe", bytes.NewReader(make([]byte, size)), size, minio.PutObjectOptions{}); err != nil {
		return err
	}
	return client.RemoveObject(ctx, s.Bucket, "probe", minio.RemoveObjectOptions{})
}

// Kill kills the server with SIGKILL, if it was started.
func (s *Server) Kill() {
	if s.process == nil {
		return
	}
	s.process.Kill()
	for i, role := range roles { // SeaweedFS always puts its sockets here, and leaves them. Some do not exist.
		_ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-%d.sock", role, s.Port+2*i))
		_ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", role, s.Port+2*i+1))
	}
}

// Env returns the variables with which a process uses the static credentials at an endpoint, as
// "name=value". The empty ones override those of the developer's own account.
func Env(endpoint string) []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_ENDPOINT_URL=" + endpoint,
		"AWS_ENDPOINT_URL_S3=", "AWS_SESSION_TOKEN=", "AWS_REGION=", "AWS_DEFAULT_REGION=",
		"AWS_PROFILE=", "AWS_DEFAULT_PROFILE=", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=", "AWS_EC2_METADATA_DISABLED=true",
	}
}

// Getenv looks a variable up in Env.
func Getenv(endpoint, name string) string {
	for _, variable := range Env(endpoint) {
		if value, found := strings.CutPrefix(variable, name+"="); found {
			return value
		}
	}
	return ""
}
