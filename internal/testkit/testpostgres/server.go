package testpostgres

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// A Server is a PostgreSQL server that ends with its test.
type Server struct {
	// URL is that of the database "postgres", for a superuser without a password.
	URL string
	// Programs is the directory with psql, pg_dump and the other programs.
	Programs string

	t       testing.TB
	port    int
	config  process.Config
	log     string
	process *process.Process // nil while the server is down
}

// Start starts a server with settings such as "fsync=on"; by default it does not sync. Without an
// installed server it skips the test, or fails it if the variable CI is true.
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	s := &Server{t: t, Programs: findPrograms(t), port: testport.Reserve(t, 1)}
	s.URL = urlOf(s.port)
	dir, err := os.MkdirTemp("", "testpostgres") //nolint:usetesting // The server's user cannot enter the parent of t.TempDir.
	s.check(err)
	t.Cleanup(func() { s.check(os.RemoveAll(dir)) })
	s.log = filepath.Join(dir, "log")
	log, err := os.Create(s.log)
	s.check(err)
	t.Cleanup(func() {
		s.Crash()
		log.Close()
	})
	s.config = process.Config{
		Path: filepath.Join(s.Programs, "initdb"), Dir: dir, Credential: s.owner(dir), Output: log,
		Args: []string{"-D", "data", "--username=test", "--auth=trust", "--no-sync", "--no-locale", "--encoding=UTF8"},
	}
	initdb, err := process.Start(s.config)
	s.check(err)
	s.check(initdb.Err())
	s.config.Path, s.config.Args = filepath.Join(s.Programs, "postgres"), []string{"-D", "data", "-p", strconv.Itoa(s.port)}
	for _, setting := range append([]string{"listen_addresses=127.0.0.1", "unix_socket_directories=", "fsync=off"}, settings...) {
		s.config.Args = append(s.config.Args, "-c", setting)
	}
	s.Restart()
	return s
}

func urlOf(port int) string {
	return "postgres://test@" + testport.Loopback(port) + "/postgres?sslmode=disable"
}

func missing(t testing.TB, advice string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal(advice)
	}
	t.Skip(advice)
}

func findPrograms(t testing.TB) string {
	t.Helper()
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1])
	}
	path, err := exec.LookPath("initdb")
	if err != nil {
		missing(t, "this test needs PostgreSQL's server: apt-get install postgresql, or put initdb on PATH")
	}
	return filepath.Dir(path)
}

// owner gives the directory to another user if the test runs as root, which PostgreSQL rejects.
func (s *Server) owner(dir string) *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	account, err := user.Lookup("nobody")
	s.check(err)
	var uid, gid int
	_, err = fmt.Sscan(account.Uid+" "+account.Gid, &uid, &gid)
	s.check(err)
	s.check(os.Chown(dir, uid, gid))
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *Server) check(err error) {
	s.t.Helper()
	if err != nil {
		log, _ := os.ReadFile(s.log)
		s.t.Fatalf("PostgreSQL: %v\n%s", err, log[max(0, len(log)-4000):])
	}
}

// Restart starts the server after Crash, and waits until it accepts connections.
func (s *Server) Restart() {
	s.t.Helper()
	var err error
	s.process, err = process.Start(s.config)
	s.check(err)
	s.await(s.process, s.URL)
}

// await waits until a process accepts connections.
func (s *Server) await(p *process.Process, url string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	for {
		conn, err := pgx.Connect(ctx, url)
		if err == nil {
			s.check(conn.Close(ctx))
			return
		}
		select {
		case <-ctx.Done():
			s.check(err)
		case <-p.Done():
			s.check(err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Crash makes all the server's processes exit at once, without a checkpoint, so that the next start
// recovers from the write-ahead log. SIGKILL would reach only the parent, and the others would go on.
func (s *Server) Crash() {
	if s.process != nil {
		s.process.Signal(syscall.SIGQUIT)
		<-s.process.Done()
		s.process = nil
	}
}
