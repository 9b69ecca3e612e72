package testpostgres

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// Pooler starts PgBouncer before the server, with a pool_mode such as "session", and returns what
// replaces URL. Without an installed PgBouncer it skips the test, or fails it if the variable CI is true.
func (s *Server) Pooler(t testing.TB, mode string) string {
	t.Helper()
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/pgbouncer")
	}
	if err != nil {
		missing(t, "this test needs PgBouncer: apt-get install pgbouncer")
	}
	port := testport.Reserve(t, 1)
	file := filepath.Join(s.config.Dir, fmt.Sprintf("pgbouncer-%d.ini", port))
	s.check(os.WriteFile(file, fmt.Appendf(nil, `[databases]
* = host=127.0.0.1 port=%d user=test
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = %s
`, s.port, port, mode), 0o600))
	config := s.config
	config.Path, config.Args, config.Credential = program, []string{file}, s.owner(file)
	pooler, err := process.Start(config)
	s.check(err)
	t.Cleanup(func() { pooler.Kill() })
	s.await(pooler, urlOf(port))
	return urlOf(port)
}
