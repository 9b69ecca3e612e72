package bench

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/process"
)

// The name of a part of KindBackup is a size followed by a way to copy.
const (
	sizeSmall = "small "
	sizeLarge = "large "

	wayBackup  = "backup"
	wayCopy    = "cp"
	wayRestore = "restore"
)

// The parts of KindContinuous.
const (
	partWithoutBackup = "without backup"
	partWithBackup    = "with backup"
)

// backUp measures the copies of a quarter of the workload's DataBytes, and then of all.
func (r *run) backUp(ctx context.Context) error {
	written := r.config
	written.DataBytes *= 4 // The disk holds the node, the backup, its copy and the restored node.
	if err := r.checkSpace(written); err != nil {
		return err
	}
	if err := r.backUpSize(ctx, sizeSmall, r.config.DataBytes/4); err != nil {
		return err
	}
	return r.backUpSize(ctx, sizeLarge, r.config.DataBytes)
}

// backUpSize fills a new node and backs it up. It then copies the backup with cp, and restores it.
func (r *run) backUpSize(ctx context.Context, size string, bytes int64) error {
	instance, err := r.startOwnCluster(ctx, withoutRecentCache)
	if err != nil {
		return err
	}
	defer instance.close()
	node, fill := instance.Nodes[0], *r
	fill.config.DataBytes = bytes
	if err := fill.prefill(ctx, instance, r.spec(r.topicName(r.config.ID), r.config, len(instance.Nodes))); err != nil {
		return err
	}
	// A restart empties the node's caches, and frees the memory that the fill has taken.
	instance.Stop()
	if err := instance.Start(instance.log); err != nil {
		return err
	}
	if err := untilAck(ctx, instance.Cluster, node.checkReady); err != nil {
		return err
	}
	stela, stored := node.Command.Path, filepath.Join(instance.dir, wayBackup)
	copied, restored := filepath.Join(instance.dir, wayCopy), filepath.Join(instance.dir, wayRestore)
	for _, c := range []copying{
		{size + wayBackup, node.Data, stored, stela, []string{"backup", "create", stored, "--http", instance.HTTP[0]}},
		{size + wayCopy, stored, copied, "sh", []string{"-c", plainCopy + ` "$0" "$1" && sync`, stored, copied}},
		{size + wayRestore, stored, restored, stela, []string{"restore", "--from", stored, "--data", restored}},
	} {
		if err := r.measureCopy(ctx, instance, c, bytes); err != nil {
			return fmt.Errorf("%s: %w; see %s", c.part, err, instance.log.Name())
		}
		instance.Stop() // Only the backup needs the node.
	}
	return nil
}

// checkReady returns an error unless a node of Stela is ready.
func (n *Node) checkReady(ctx context.Context) error {
	series, err := scrape(ctx, []*Node{n})
	if err == nil && series[seriesReady] == 0 {
		return errors.New(n.label() + " is not ready")
	}
	return err
}

// A copying is a command that reads one directory, and writes and syncs another.
type copying struct {
	part, from, to string
	program        string
	args           []string
}

// measureCopy reports the speed of a command, and its CPU time and memory together with those of
// the nodes that run.
func (r *run) measureCopy(ctx context.Context, instance *clusterInstance, c copying, bytes int64) error {
	if err := errors.Join(evictFiles(c.from), r.waitForIdleDisk(ctx)); err != nil {
		return err
	}
	r.reportProgress(c.part, 0)
	nodes := instance.processes()
	cpu := func() float64 { return r.kernel.ProcessCPU(nodes) + usedCPUSeconds(syscall.RUSAGE_CHILDREN) }
	start, machine, used := time.Now(), r.kernel.CPU(), cpu()
	command, err := process.Start(process.Config{Path: c.program, Args: c.args, Output: instance.log, Prefix: c.part + " | "})
	if err != nil {
		return err
	}
	defer command.Kill()
	// The peak that Linux reports at a child's exit includes its parent's memory, so this samples.
	var peak int64
	for command.Running() {
		peak = max(peak, r.kernel.LargestMemory(nodes)+r.kernel.Memory(command.ID()))
		select {
		case <-command.Done():
		case <-time.After(sampleEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	seconds, gigabytes := time.Since(start).Seconds(), float64(bytes)/gigabyte
	figures := Figures{FigureSeconds: seconds, FigureThroughput: float64(bytes) / megabyte / seconds}
	if peak > 0 { // Only Linux reports the memory and the CPU time of the nodes.
		figures[FigureCopyMemory] = float64(peak) / megabyte
		figures[FigureCopyCPU] = (cpu() - used) / gigabytes
		figures[FigureMachineCPU] = (r.kernel.CPU().busy - machine.busy) / gigabytes
	}
	r.addStolen(figures, machine)
	if err := command.Err(); err != nil {
		return err
	}
	written, err := folderBytes(c.to)
	if err != nil {
		return err
	}
	figures[FigureSizeRatio] = float64(written) / float64(bytes)
	return r.report(measurement{part: c.part, started: start, config: r.config, figures: figures})
}

// evictFiles removes the files below a directory from the page cache. Unlike dropping the whole
// cache, this needs no root and leaves the programs in memory.
func evictFiles(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var file *os.File
			if file, err = os.Open(path); err == nil {
				err = errors.Join(evict(file), file.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // A running node may remove files.
			return nil
		}
		return err
	})
}

// continuousBackup measures the same producer with two new clusters, of which the second backs up
// to a directory.
func (r *run) continuousBackup(ctx context.Context) error {
	location, err := os.MkdirTemp(r.Data, "backup-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(location) }() // If it fails, the files remain in Settings.Data.
	if err := r.produceOnOwnCluster(ctx, partWithoutBackup); err != nil {
		return err
	}
	// Points follow the nodes' start at fixed times. If the nodes ran during a long wait for the disk,
	// the next point would come early in the measurement and have little to upload.
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	return r.produceOnOwnCluster(ctx, partWithBackup, "--backup", location)
}

func (r *run) produceOnOwnCluster(ctx context.Context, part string, flags ...string) error {
	instance, err := r.startOwnCluster(ctx, flags...)
	if err != nil {
		return err
	}
	defer instance.close()
	f, err := r.produceOn(ctx, instance.Cluster, r.config)
	if err != nil {
		return err
	}
	f.part = part
	return r.report(f)
}
