package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// probeBlock is the size of large writes and reads, and probePage that of small writes.
	probeBlock = 4 << 20
	probePage  = 4 << 10
	// A measurement of the disk ends after probeTime, or when each file has probeBlocks.
	probeTime   = 2 * time.Second
	probeBlocks = 128
)

// measureDisk measures those limits of the disk that bound the workload, once in each round.
func (r *run) measureDisk(ctx context.Context) error {
	unpaced := r.config.Kind == KindProduce && r.config.Rate == 0
	if len(r.diskLimits) > 0 || r.Cold || !unpaced && r.config.Kind != KindCatchUp {
		return nil
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	r.reportProgress("measure the disk", 0)
	// A goroutine in a system call keeps its processor for a while, which would delay the others.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + r.config.Nodes))
	p := &diskProbe{duration: probeTime, blocks: probeBlocks, figures: r.diskLimits}
	if r.Quick {
		p.duration, p.blocks = probeTime/quickShare, 1
	}
	defer p.close()
	if err := p.open(r.Data, r.config.Nodes); err != nil {
		return err
	}
	if r.config.Outstanding != 1 {
		return p.measureThroughput(r.config.Kind == KindCatchUp)
	}
	stop, err := r.occupyDisk(ctx)
	if err != nil {
		return err
	}
	return errors.Join(p.measureSyncs(), stop())
}

// addDiskLimits adds the round's limits to a measurement, and its throughput as a share of them.
func (r *run) addDiskLimits(f measurement) {
	maps.Copy(f.figures, r.diskLimits)
	replicas := float64(r.config.Nodes)
	available := r.diskLimits[FigureDiskWrite] / replicas
	if r.config.Kind == KindCatchUp {
		left := 1.0
		if f.part == partProducing && available > 0 {
			left -= float64(r.config.Rate*r.config.RecordBytes) / megabyte / available
		}
		available = left * r.diskLimits[FigureDiskRead]
	}
	if available > 0 {
		f.figures[FigureDiskShare] = f.figures[FigureThroughput] / available
	}
}

// A diskProbe does the I/O of a cluster without any server: it has one file for each node.
type diskProbe struct {
	duration time.Duration
	blocks   int64
	figures  Figures // receives the results

	files  []*os.File
	memory []byte // one block for each file; mapped, because direct I/O needs aligned memory
	direct bool
}

func (p *diskProbe) open(dir string, files int) (err error) {
	p.memory, err = syscall.Mmap(-1, 0, files*probeBlock, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return fmt.Errorf("map a buffer: %w", err)
	}
	_, _ = rand.Read(p.memory) // It never fails. A virtual disk might skip zeros.
	for range files {
		file, err := os.CreateTemp(dir, "disk-probe-")
		if err != nil {
			return err
		}
		p.files, p.direct = append(p.files, file), bypassCache(file)
	}
	return nil
}

func (p *diskProbe) close() {
	for _, file := range p.files {
		_ = file.Close()
		_ = os.Remove(file.Name()) // If it fails, the file is in Settings.Data.
	}
	_ = syscall.Munmap(p.memory) // It fails only if nothing was mapped.
}

func (p *diskProbe) block(file int) []byte { return p.memory[file*probeBlock:][:probeBlock] }

func (p *diskProbe) writeAndSync(file, size int, offset int64) error {
	if _, err := p.files[file].WriteAt(p.block(file)[:size], offset); err != nil {
		return err
	}
	return syncData(p.files[file])
}

// together runs work for all files at once, and returns when each finished, earliest first.
func (p *diskProbe) together(work func(file int) error) ([]time.Duration, error) {
	finished, failures := make([]time.Duration, len(p.files)), make([]error, len(p.files))
	var workers sync.WaitGroup
	start := time.Now()
	for file := range p.files {
		workers.Go(func() {
			failures[file] = work(file)
			finished[file] = time.Since(start)
		})
	}
	workers.Wait()
	slices.Sort(finished)
	return finished, errors.Join(failures...)
}

// measureThroughput writes and syncs large blocks, and optionally reads them back.
func (p *diskProbe) measureThroughput(read bool) error {
	blocks := slices.Repeat([]int64{p.blocks}, len(p.files))
	pass := func(figure string, transfer func(file int, offset int64) error) error {
		start := time.Now()
		_, err := p.together(func(file int) (err error) {
			var done int64
			for ; err == nil && done < blocks[file] && (done == 0 || time.Since(start) < p.duration); done++ {
				err = transfer(file, done*probeBlock)
			}
			blocks[file] = done
			return err
		})
		if err != nil {
			return err
		}
		for _, done := range blocks {
			p.figures[figure] += float64(done*probeBlock) / megabyte / time.Since(start).Seconds()
		}
		return nil
	}
	err := pass(FigureDiskWrite, func(file int, offset int64) error { return p.writeAndSync(file, probeBlock, offset) })
	if err != nil || !read || !p.direct { // Reads from the page cache say nothing about the disk.
		return err
	}
	return pass(FigureDiskRead, func(file int, offset int64) error {
		_, err := p.files[file].ReadAt(p.block(file), offset)
		return err
	})
}

// measureSyncs writes and syncs one page in all files at once, as replicas do for one record. It
// overwrites existing pages, so that the file system has no metadata to sync.
func (p *diskProbe) measureSyncs() error {
	if _, err := p.together(func(file int) error { return p.writeAndSync(file, probeBlock, 0) }); err != nil {
		return err
	}
	var all, majority []time.Duration
	for start := time.Now(); len(all) == 0 || time.Since(start) < p.duration; {
		offset := int64(len(all)) * probePage % probeBlock
		finished, err := p.together(func(file int) error { return p.writeAndSync(file, probePage, offset) })
		if err != nil {
			return err
		}
		all, majority = append(all, finished[len(finished)-1]), append(majority, finished[len(finished)/2])
	}
	ofAll := LatencyFigures(all)
	p.figures[FigureSyncP50], p.figures[FigureSyncP99] = ofAll[FigureP50], ofAll[FigureP99]
	p.figures[FigureMajorityP99] = LatencyFigures(majority)[FigureP99]
	return nil
}
