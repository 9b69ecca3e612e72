package backups

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
)

const progressInterval = 2 * time.Second

// A Progress prints a line every two seconds, also while the work is stuck.
type Progress struct {
	stop    chan struct{}
	printer sync.WaitGroup

	printing sync.Mutex // guards out
	out      io.Writer

	mu          sync.Mutex // guards the fields below
	step        string
	began       time.Time // the step
	done, total int64
}

// StartProgress begins with a step whose size is unknown. The caller must call Stop.
func StartProgress(w io.Writer, step string) *Progress {
	p := &Progress{out: w, stop: make(chan struct{}), step: step, began: time.Now()}
	p.printer.Go(func() { // ends at Stop
		ticker := time.NewTicker(progressInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				p.Print(p.line())
			case <-p.stop:
				return
			}
		}
	})
	return p
}

// Print writes a line between those of the progress.
func (p *Progress) Print(line string) {
	p.printing.Lock()
	defer p.printing.Unlock()
	fmt.Fprintln(p.out, line)
}

// Set says how many bytes of a step are done. The total may be an estimate, and is 0 if it is unknown.
func (p *Progress) Set(step string, done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if step != p.step {
		p.step, p.began = step, time.Now()
	}
	p.done, p.total = done, total
}

func (p *Progress) line() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	elapsed := time.Since(p.began)
	if p.done == 0 || elapsed == 0 {
		return fmt.Sprintf("%s: %s so far", p.step, elapsed.Round(time.Second))
	}
	if p.total == 0 {
		return fmt.Sprintf("%s: %s in %s", p.step, Bytes(p.done), elapsed.Round(time.Second))
	}
	rate, total := float64(p.done)/elapsed.Seconds(), max(p.total, p.done)
	left := time.Duration(float64(total-p.done) / rate * float64(time.Second))
	return fmt.Sprintf("%s: %s of %s, %s/s, %s left", p.step, Bytes(p.done), Bytes(total), Bytes(int64(rate)), left.Round(time.Second))
}

// Stop returns when nothing more is printed.
func (p *Progress) Stop() {
	close(p.stop)
	p.printer.Wait()
}

// Bytes writes a size for people.
func Bytes(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }
