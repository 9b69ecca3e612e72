package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stela-db/stela/internal/process"
)

// debianFolders matches the directories in which Debian installs the programs, one for each major version.
const debianFolders = "/usr/lib/postgresql/*/bin"

// settings differ from PostgreSQL's defaults in its favour: it gets as much memory as
// each of Kafka's brokers, and no checkpoint starts because the log is full.
// synchronous_commit and fsync are on by default; they are here because the comparison depends on them.
var settings = []string{
	"listen_addresses=" + host, "unix_socket_directories=", "synchronous_commit=on", "fsync=on",
	"shared_buffers=1GB", "max_wal_size=8GB",
}

const (
	createTable = `create table if not exists events (
	stream text not null, version bigint not null, data bytea not null,
	primary key (stream, version))`
	insertEvent = `insert into events (stream, version, data) values ($1, $2, $3) on conflict do nothing`
	// readEvents reads in no defined order, which is nearly that of the appends, since this is
	// fastest. Ordered by stream and version it takes two to three times as long.
	readEvents = `select stream, version, data from events`
)

// postgres is one server with a table of events.
type postgres struct {
	bin string // the directory of its programs

	servers  servers
	pool     *pgxpool.Pool
	versions []atomic.Int64 // by event stream: the version of the next event
}

// version implements peer.
func (p *postgres) version(ctx context.Context) (string, error) {
	if p.bin == "" {
		found, err := findPostgres()
		if err != nil {
			return "", err
		}
		p.bin = found
	}
	out, err := exec.CommandContext(ctx, filepath.Join(p.bin, "postgres"), "--version").Output()
	if err != nil {
		return "", fmt.Errorf("ask PostgreSQL in %s for its version: %w", p.bin, err)
	}
	fields := strings.Fields(string(out)) // postgres (PostgreSQL) 15.18 (Debian ...)
	if len(fields) < 3 {
		return "", fmt.Errorf("unexpected version of PostgreSQL in %s: %q", p.bin, out)
	}
	return fields[2], nil
}

// findPostgres returns the directory with initdb and postgres: Debian's newest version, or that on PATH.
func findPostgres() (string, error) {
	folders, err := filepath.Glob(debianFolders)
	if err != nil {
		return "", fmt.Errorf("look for PostgreSQL: %w", err)
	}
	slices.SortFunc(folders, func(a, b string) int { return major(b) - major(a) })
	for _, folder := range folders {
		if _, err := os.Stat(filepath.Join(folder, "initdb")); err == nil {
			return folder, nil
		}
	}
	path, err := exec.LookPath("initdb")
	if err != nil {
		return "", errors.New("PostgreSQL's server is not installed: apt-get install postgresql, or --bin DIRECTORY")
	}
	return filepath.Dir(path), nil
}

// major returns the major version in the path of one of debianFolders, or 0.
func major(folder string) int {
	n, err := strconv.Atoi(filepath.Base(filepath.Dir(folder)))
	if err != nil {
		return 0
	}
	return n
}

// start implements peer.
func (p *postgres) start(ctx context.Context, dir string, w workload) error {
	if w.ID != stream {
		return fmt.Errorf("PostgreSQL is not measured with %s, only with %s", w.ID, stream)
	}
	p.versions = make([]atomic.Int64, w.Keys)
	if err := p.servers.open(dir); err != nil {
		return err
	}
	data := filepath.Join(dir, "data")
	owner, err := ownFolder(data)
	if err != nil {
		return err
	}
	if err := p.initialize(ctx, data, owner); err != nil {
		return err
	}
	port, err := process.FreePorts(host, firstPort, 1)
	if err != nil {
		return err
	}
	args := []string{"-D", data, "-p", strconv.Itoa(port)}
	for _, setting := range settings {
		args = append(args, "-c", setting)
	}
	err = p.servers.start(process.Config{Path: filepath.Join(p.bin, "postgres"), Args: args, Dir: data, Credential: owner})
	if err != nil {
		return err
	}
	config, err := pgxpool.ParseConfig(fmt.Sprintf("postgres://bench@%s:%d/postgres?sslmode=disable", host, port))
	if err != nil {
		return fmt.Errorf("configure the connection: %w", err)
	}
	config.MaxConns, config.MinConns = int32(w.Clients), int32(w.Clients)
	p.pool, err = pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	return p.servers.await(ctx, "create a table in PostgreSQL", func(ctx context.Context) error {
		_, err := p.pool.Exec(ctx, createTable)
		return err
	})
}

// initialize creates the database in the directory data.
func (p *postgres) initialize(ctx context.Context, data string, owner *syscall.Credential) error {
	cmd := exec.CommandContext(ctx, filepath.Join(p.bin, "initdb"), "-D", data, "-U", "bench", "-A", "trust", "--locale=C", "--encoding=UTF8")
	cmd.Dir = data
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: owner}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run initdb in %s: %w\n%s", data, err, out)
	}
	return nil
}

// ownFolder creates a directory for PostgreSQL's data. PostgreSQL refuses to run as root, so if this process is root,
// another user gets the directory and is returned. That user needs access to the directories above.
func ownFolder(data string) (*syscall.Credential, error) {
	if err := os.Mkdir(data, 0o700); err != nil {
		return nil, fmt.Errorf("make PostgreSQL's directory: %w", err)
	}
	if os.Geteuid() != 0 {
		return nil, nil
	}
	var owner *user.User
	var err error
	for _, name := range []string{"postgres", "nobody"} {
		if owner, err = user.Lookup(name); err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("find a user for PostgreSQL, which refuses to run as root: %w", err)
	}
	uid, uidErr := strconv.ParseUint(owner.Uid, 10, 32)
	gid, gidErr := strconv.ParseUint(owner.Gid, 10, 32)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return nil, fmt.Errorf("read the ids of user %s: %w", owner.Username, err)
	}
	if err := os.Chown(data, int(uid), int(gid)); err != nil {
		return nil, fmt.Errorf("give PostgreSQL's directory to user %s: %w", owner.Username, err)
	}
	absolute, err := filepath.Abs(data)
	if err != nil {
		return nil, fmt.Errorf("find PostgreSQL's directory: %w", err)
	}
	for parent := filepath.Dir(absolute); parent != filepath.Dir(parent); parent = filepath.Dir(parent) {
		info, err := os.Stat(parent)
		if err != nil {
			return nil, fmt.Errorf("check a directory above PostgreSQL's: %w", err)
		}
		if info.Mode()&0o001 == 0 {
			return nil, fmt.Errorf("PostgreSQL refuses to run as root, and user %s has no access to %s: use a directory that all users can access, such as one below /tmp", owner.Username, parent)
		}
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

// processes implements peer.
func (p *postgres) processes() []int { return p.servers.processes() }

// stop implements peer.
func (p *postgres) stop() {
	if p.pool != nil {
		p.pool.Close()
	}
	p.servers.stop(syscall.SIGINT) // PostgreSQL's fast shutdown, which does not wait for clients
}

// store implements logPeer.
func (p *postgres) store(ctx context.Context, to int, value []byte) (conflict bool, err error) {
	version := p.versions[to].Load()
	done, err := p.pool.Exec(ctx, insertEvent, "stream-"+strconv.Itoa(to), version, value)
	if err != nil {
		return false, fmt.Errorf("append version %d to stream %d: %w", version, to, err)
	}
	if done.RowsAffected() == 0 {
		return true, nil
	}
	p.versions[to].Store(version + 1) // Only one client can insert this version, so there is no other writer.
	return false, nil
}

// replay implements logPeer. It does not decode the rows.
func (p *postgres) replay(ctx context.Context) (events, bytes int64, err error) {
	rows, err := p.pool.Query(ctx, readEvents)
	if err != nil {
		return 0, 0, fmt.Errorf("read all events: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		events++
		bytes += int64(len(rows.RawValues()[2]))
	}
	if err := rows.Err(); err != nil {
		return events, bytes, fmt.Errorf("read after %d events: %w", events, err)
	}
	return events, bytes, nil
}
