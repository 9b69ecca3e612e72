// Package process runs child processes: it starts them, forwards their output
// line by line with a prefix, and stops or kills them.
//
// On Linux no child outlives its parent, even if the parent is killed: the
// kernel then sends SIGKILL to the child. A child has its own process group, so
// Ctrl-C in a terminal reaches only the parent, which stops its children in order.
//
// A Process may be used by any goroutine.
package process

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
)

// maxLineBytes is the maximum length of a line. Longer lines are split.
const maxLineBytes = 16 << 10

// A Config says what to run.
type Config struct {
	Path string   // the executable; empty: that of the running process
	Args []string // without the executable's name
	Env  []string // all variables as "name=value"; nil: Environment()
	Dir  string   // working directory; empty: the parent's

	// Credential is the user that the child runs as, which only root may set; nil: the parent's.
	Credential *syscall.Credential

	// Output gets standard output and standard error in whole lines, each with
	// Prefix. Several children may share it if it can be written concurrently: each line is one Write, and a
	// child writes one line at a time. nil discards the output.
	Output io.Writer
	Prefix string
}

// A Process is one child.
type Process struct {
	cmd   *exec.Cmd
	lines *lineWriter
	done  chan struct{}
	err   error // how the child ended; written before done is closed
}

// Environment returns this process's environment without the variables that set
// stela's flags, which would otherwise affect every child. It also turns the
// user's saved contexts off.
func Environment() []string {
	var retained []string
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "STELA_") {
			retained = append(retained, variable)
		}
	}
	return append(retained, "STELA_CONTEXT=none")
}

// Start starts a child.
func Start(config Config) (*Process, error) {
	path := config.Path
	if path == "" {
		self, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("find this program's file: %w", err)
		}
		path = self
	}
	cmd := exec.Command(path, config.Args...)
	cmd.Dir = config.Dir
	cmd.Env = config.Env
	if cmd.Env == nil {
		cmd.Env = Environment()
	}
	cmd.SysProcAttr = attributes()
	cmd.SysProcAttr.Credential = config.Credential
	p := &Process{cmd: cmd, lines: &lineWriter{out: config.Output, prefix: config.Prefix}, done: make(chan struct{})}
	if config.Output != nil {
		cmd.Stdout, cmd.Stderr = p.lines, p.lines
	}
	started := make(chan error, 1)
	go p.wait(started) // It ends when the child ends.
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", path, err)
	}
	return p, nil
}

// wait starts the child and waits for its end on one thread: the kernel sends the
// parent-death signal when the thread that forked ends, so that thread must not end earlier.
func (p *Process) wait(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := p.cmd.Start()
	started <- err
	if err != nil {
		return
	}
	p.err = p.cmd.Wait()
	p.lines.flush()
	close(p.done)
}

// ID returns the process id.
func (p *Process) ID() int { return p.cmd.Process.Pid }

// Done is closed when the child has ended and its output has been forwarded.
func (p *Process) Done() <-chan struct{} { return p.done }

// Err waits for the child's end and returns how it ended; nil for status 0.
func (p *Process) Err() error {
	<-p.done
	return p.err
}

// Running reports whether the child has not ended.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Signal sends a signal. It does nothing if the child has ended.
func (p *Process) Signal(s syscall.Signal) {
	if p.Running() {
		_ = p.cmd.Process.Signal(s) // It may end at any time.
	}
}

// Kill kills the child with SIGKILL and waits for its end.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.done
}

// Stop sends SIGTERM and waits for the child's end. If ctx ends first, it kills the child. It returns how the child ended.
func (p *Process) Stop(ctx context.Context) error {
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		p.Kill()
		return fmt.Errorf("stop process %d: killed after it did not end: %w", p.ID(), ctx.Err())
	}
}

// A lineWriter forwards whole lines.
type lineWriter struct {
	out    io.Writer
	prefix string

	mu      sync.Mutex // guards partial
	partial []byte
}

func (w *lineWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.partial = append(w.partial, b...)
	for {
		end := bytes.IndexByte(w.partial, '\n')
		if end < 0 && len(w.partial) >= maxLineBytes {
			end = maxLineBytes - 1
		}
		if end < 0 {
			return len(b), nil
		}
		w.writeLine(w.partial[:end+1])
		w.partial = w.partial[end+1:]
	}
}

func (w *lineWriter) writeLine(line []byte) {
	whole := append([]byte(w.prefix), line...)
	if whole[len(whole)-1] != '\n' {
		whole = append(whole, '\n')
	}
	// An error here must not end the child.
	_, _ = w.out.Write(whole)
}

func (w *lineWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.partial) > 0 {
		w.writeLine(w.partial)
		w.partial = nil
	}
}
