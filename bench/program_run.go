package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// maxEventBytes is the maximum length of one line of a Program's output.
const maxEventBytes = 1 << 20

// minObserved is how much of a part the meter must have seen for its CPU time to count. A Program
// does not wait for the meter, which may therefore miss most of a short part.
const minObserved = 0.9

// An externalRun is a run with a Program.
type externalRun struct {
	*run
	cmd     *exec.Cmd
	servers []int
	meter   *meter
	started time.Time
}

// program runs the workload with the peer's Program, and measures between its events "begin" and "end".
func (r *run) program(ctx context.Context) error {
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	r.serial++
	dir := filepath.Join(r.Data, fmt.Sprintf("%s-%d-%d", r.peer.Name, os.Getpid(), r.serial))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make a directory for %s: %w", r.peer.Name, err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // If it fails, the files remain in Settings.Data.
	config, err := json.Marshal(r.config)
	if err != nil {
		return fmt.Errorf("encode the workload: %w", err)
	}
	running := &externalRun{run: r}
	cmd := exec.CommandContext(ctx, r.peer.Program.Path,
		slices.Concat(r.peer.Program.Args, []string{"run", r.config.ID, dir, string(config)})...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // The program then stops its servers.
	cmd.WaitDelay = stopTimeout
	var complaint strings.Builder
	cmd.Stderr = &complaint
	in, err := cmd.StdinPipe() // It is closed when this process ends, and then the program ends too.
	if err != nil {
		return fmt.Errorf("start %s: %w", r.peer.Name, err)
	}
	defer in.Close()
	out, err := cmd.StdoutPipe()
	if err != nil {
		return fmt.Errorf("start %s: %w", r.peer.Name, err)
	}
	r.reportProgress("start", 0)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", r.peer.Name, err)
	}
	running.cmd = cmd
	listenErr := running.listen(ctx, out)
	if running.meter != nil {
		running.meter.abandon()
	}
	if listenErr != nil {
		_ = cmd.Cancel() // The program may have ended already.
	}
	_, _ = io.Copy(io.Discard, out) // All output must be read before Wait.
	err = cmd.Wait()
	if text := strings.TrimSpace(complaint.String()); text != "" && err != nil {
		err = errors.New(text)
	}
	return errors.Join(listenErr, err)
}

// listen handles the program's events until its output ends.
func (e *externalRun) listen(ctx context.Context, out io.Reader) error {
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, maxEventBytes)
	for lines.Scan() {
		var event Event
		if err := json.Unmarshal(lines.Bytes(), &event); err != nil {
			return fmt.Errorf("read an event of %s: %w", e.peer.Name, err)
		}
		if err := e.handleEvent(ctx, event); err != nil {
			return err
		}
	}
	return lines.Err()
}

func (e *externalRun) handleEvent(ctx context.Context, event Event) error {
	switch event.Event {
	case EventReady:
		e.servers = event.Processes
	case EventBegin:
		e.reportProgress("measure "+event.Part, 0)
		e.meter = newMeter(e.kernel, subject{
			pids: e.servers, disk: e.disk, client: func() float64 { return e.kernel.SelfCPU(e.cmd.Process.Pid) },
		})
		e.started = time.Now()
		return e.meter.start(ctx)
	case EventEnd:
		return e.end(ctx, event)
	default:
		return fmt.Errorf("%s reported unknown event %q", e.peer.Name, event.Event)
	}
	return nil
}

// end reports the figures since "begin", with those that the program measured itself.
func (e *externalRun) end(ctx context.Context, event Event) error {
	m := e.meter
	if m == nil {
		return fmt.Errorf("%s ended a phase that it had not started", e.peer.Name)
	}
	e.meter = nil
	m.records.Store(event.Records)
	m.bytes.Store(event.Bytes)
	m.errors.Store(event.Errors)
	figures, err := m.end(ctx)
	if err != nil {
		return err
	}
	isGone := func(pid int) bool { return len(e.kernel.processStat(pid)) == 0 } // Its CPU time can no longer be read.
	if figures[FigureSeconds] < minObserved*event.Seconds || slices.ContainsFunc(e.servers, isGone) {
		figures.dropCPU()
	}
	if event.Seconds > 0 {
		figures[FigureSeconds] = event.Seconds
		figures[FigureRate] = float64(event.Records) / event.Seconds
		figures[FigureThroughput] = float64(event.Bytes) / megabyte / event.Seconds
	}
	latencyFigures(figures, event.Latency)
	maps.Copy(figures, event.Figures)
	return e.report(measurement{
		part: event.Part, started: e.started, config: e.config, figures: figures, latency: event.Latency, timeline: m.Timeline(),
	})
}
