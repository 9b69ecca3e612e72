package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/state"
)

const (
	progressEvery     = 100 * time.Millisecond
	progressLineEvery = 2 * time.Second
	rebuildPoll       = 50 * time.Millisecond
)

type rebuild struct {
	*globalFlags
	offlineFlags

	all     bool
	verify  bool
	install bool
}

func newRebuild(g *globalFlags) *cobra.Command {
	r := &rebuild{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "rebuild SERVICE | --all",
		Short: "Rebuild a service's state from offset 0 of the log",
		Long: `Build a second copy of a service's state from offset 0 of the log up to the live
state's offsets, and compare the two. The rebuild appends no events and makes no
external calls.

A running service performs the rebuild itself. For a stopped service, the
command uses its directory under --data, and installs the new state if the
directory has none. --switch activates the new state if the two are equal.
--verify fails unless a live state exists and equals the new one.

--from-disk reads the segment files of a stopped node instead of connecting to a
cluster. It does not modify the node's directory.

` + fromBackupHelp,
		Example: `  shop rebuild payment --verify
  shop rebuild --all --verify
  shop rebuild payment --switch
  shop rebuild --all --verify --from-disk ./stela-data
  shop rebuild --all --data ./past --gateway 127.0.0.1:8188 \
    --from-backup s3://backups/stela --at '2026-11-22 10:00'`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&r.all, "all", false, "rebuild all services, one after another")
	flags.BoolVar(&r.verify, "verify", false, "fail unless a live state exists and equals the new one")
	flags.BoolVar(&r.install, "switch", false, "activate the new state if it equals the live one")
	r.declare(cmd)
	return cmd
}

// A rebuildResult is the printed result of one service.
type rebuildResult struct {
	Service string  `json:"service"`
	Source  string  `json:"source"`          // log, the directory, or the backup's location
	Point   string  `json:"point,omitempty"` // of the backup
	Seconds float64 `json:"seconds"`
	framework.RebuildReport
}

func (r *rebuild) run(ctx context.Context, args []string) error {
	if r.all == (len(args) == 1) {
		return command.Usagef("name one service, or give --all")
	}
	roles, err := selectedRoles(args)
	if err != nil {
		return err
	}
	var source framework.Source
	name, point := cmp.Or(r.fromDisk, r.fromBackup, "log"), ""
	if r.isOffline() {
		disk, err := r.openOffline(ctx, r.terminal)
		if err != nil {
			return err
		}
		defer disk.close()
		source, point = disk, disk.point
	} else {
		log, err := client.New(r.config().Client)
		if err != nil {
			return command.Usage(err)
		}
		defer log.Close()
		source = log
	}
	var results []rebuildResult
	t := &command.Table{Header: []string{"SERVICE", "EVENTS", "EVENTS/S", "SECONDS", "KEYS", "RESULT"}}
	digests := &command.Table{}
	if point != "" {
		digests.Add("backup", "point", point)
	}
	equal := true
	for _, role := range roles {
		start := time.Now()
		report, err := r.rebuildService(ctx, role, source)
		if errors.Is(err, framework.ErrLogEnds) {
			return r.explainShortLog(err, role)
		}
		if err != nil {
			return err
		}
		results = append(results, rebuildResult{Service: role, Source: name, Point: point, Seconds: time.Since(start).Seconds(), RebuildReport: report})
		t.Add(role, report.Events, fmt.Sprintf("%.0f", report.EventsPerSecond), fmt.Sprintf("%.2f", time.Since(start).Seconds()), report.Keys, formatReport(report))
		if report.DigestLive != "" {
			digests.Add(role, "live", report.DigestLive)
		}
		digests.Add(role, "rebuilt", report.DigestRebuilt)
		equal = equal && report.State != framework.RebuildMismatch
	}
	if err := r.print(results, t, digests); err != nil {
		return err
	}
	if !equal {
		return command.WithHint(errors.New("a rebuilt state differs from the live one"), "'-o json' names the first row that differs")
	}
	return nil
}

func formatReport(report framework.RebuildReport) string {
	switch report.State {
	case framework.RebuildVerified:
		return "equal"
	case framework.RebuildSwitched:
		return "equal, in use"
	case framework.RebuildMismatch:
		if report.FirstDifference != nil {
			return "DIFFERENT at " + report.FirstDifference.Key
		}
		return "DIFFERENT"
	case framework.RebuildInstalled:
		return "installed; there was no state before"
	}
	return report.State
}

// explainShortLog adds the next step to the error for a state that is ahead of the source.
func (r *rebuild) explainShortLog(err error, role string) error {
	switch {
	case r.fromDisk != "":
		return command.WithHint(err, "use another node's directory, or omit --from-disk to read from the cluster")
	case r.fromBackup != "":
		return command.WithHint(err, "the state is newer than the backup's point; to build that point's state, name a new --data and a --gateway at which no services run")
	}
	return command.WithHint(err, "if the cluster was restored from a backup, delete %s and rebuild again", r.config().StateOf(role).Dir)
}

// A rebuildJob is the rebuild of one service.
type rebuildJob struct {
	role   string
	config shop.Config // the new state is built in its data directory
	source framework.Source
	line   *progressLine
	// dropped are the events that the live state has skipped.
	dropped []state.RecordPosition
}

// rebuildService rebuilds one service.
func (r *rebuild) rebuildService(ctx context.Context, role string, source framework.Source) (framework.RebuildReport, error) {
	service, err := r.runningService(ctx, role)
	if err != nil {
		return framework.RebuildReport{}, err
	}
	j := &rebuildJob{
		role: role, config: r.config(), source: source,
		line: &progressLine{w: r.Err, role: role, inPlace: command.IsScreen(r.Err), last: time.Now()},
	}
	defer j.line.clear()
	switch {
	case service != nil && !r.isOffline():
		return r.rebuildInService(ctx, j, service)
	case service != nil:
		return r.rebuildBesideService(ctx, j, service)
	}
	return r.rebuildStopped(ctx, j)
}

// rebuildInService lets a running service rebuild its state.
func (r *rebuild) rebuildInService(ctx context.Context, j *rebuildJob, service *framework.Client) (framework.RebuildReport, error) {
	if err := service.StartRebuild(ctx, r.install); err != nil {
		return framework.RebuildReport{}, fmt.Errorf("rebuild %s: %w", j.role, err)
	}
	for {
		report, err := service.Rebuild(ctx)
		if err != nil {
			return report, fmt.Errorf("rebuild %s: %w", j.role, err)
		}
		switch report.State {
		case framework.RebuildRunning:
			j.line.show(report)
		case framework.RebuildFailed:
			return report, fmt.Errorf("rebuild %s: %s", j.role, report.Error)
		default:
			return report, nil
		}
		select {
		case <-ctx.Done():
			return report, context.Cause(ctx)
		case <-time.After(rebuildPoll):
		}
	}
}

// rebuildBesideService rebuilds from disk and compares the digest with that of the running service.
func (r *rebuild) rebuildBesideService(ctx context.Context, j *rebuildJob, service *framework.Client) (framework.RebuildReport, error) {
	if r.install {
		flag := "--from-disk"
		if r.fromBackup != "" {
			flag = "--from-backup"
		}
		return framework.RebuildReport{}, command.Usagef("--switch with %s needs a stopped service; %s runs", flag, j.role)
	}
	live, err := service.Digest(ctx, "")
	if err != nil {
		return framework.RebuildReport{}, fmt.Errorf("read digest of %s: %w", j.role, err)
	}
	parked, err := service.Parked(ctx, 0)
	if err != nil {
		return framework.RebuildReport{}, fmt.Errorf("read parked events of %s: %w", j.role, err)
	}
	j.dropped = parked.Dropped
	to, err := client.ParseOffsets(live.Cut)
	if err != nil {
		return framework.RebuildReport{}, fmt.Errorf("digest of %s: %w", j.role, err)
	}
	scratch, err := os.MkdirTemp("", "shop-rebuild-")
	if err != nil {
		return framework.RebuildReport{}, fmt.Errorf("create a directory for the rebuild: %w", err)
	}
	defer os.RemoveAll(scratch) //nolint:errcheck // a leftover in the temporary directory harms nobody
	j.config.Data = scratch
	rebuilt, report, err := j.replay(ctx, to)
	if err != nil {
		return report, err
	}
	report.Built(rebuilt)
	report.CompareDigest(live.Digest)
	return report, rebuilt.Close()
}

// rebuildStopped rebuilds the state of a stopped service.
func (r *rebuild) rebuildStopped(ctx context.Context, j *rebuildJob) (framework.RebuildReport, error) {
	where := j.config.StateOf(j.role)
	if !state.Exists(where.FS, where.Dir) {
		if r.verify {
			return framework.RebuildReport{}, command.WithHint(fmt.Errorf("%s neither runs nor has a state in %s: there is nothing to compare with", j.role, where.Dir),
				"omit --verify to rebuild and use it; or set its directory with --data")
		}
		rebuilt, report, err := j.replay(ctx, nil)
		if err != nil {
			return report, err
		}
		report.Built(rebuilt)
		if err := rebuilt.Close(); err != nil {
			return report, err
		}
		report.State = framework.RebuildInstalled
		return report, framework.InstallRebuilt(where)
	}
	var report framework.RebuildReport
	definition, err := j.config.Definition(j.role)
	if err == nil {
		err = framework.RecoverState(definition, where)
	}
	if err != nil {
		return report, err
	}
	err = r.withStoppedState(j.role, func(live *state.Tx) error {
		var rebuilt *framework.Rebuilt
		var err error
		j.dropped = live.Dropped()
		if rebuilt, report, err = j.replay(ctx, live.Folded()); err != nil {
			return err
		}
		return errors.Join(report.Verify(live, rebuilt), rebuilt.Close())
	})
	if err == nil && r.install && report.State == framework.RebuildVerified {
		report.State = framework.RebuildSwitched
		err = framework.InstallRebuilt(where)
	}
	return report, err
}

// replay rebuilds the state up to some offsets, or the end of the log, next to the state in config.
func (j *rebuildJob) replay(ctx context.Context, to client.Offsets) (*framework.Rebuilt, framework.RebuildReport, error) {
	var report framework.RebuildReport
	definition, err := j.config.Definition(j.role)
	if err != nil {
		return nil, report, err
	}
	start := time.Now()
	rebuilt, err := framework.Rebuild(ctx, framework.RebuildRequest{
		Definition: definition, State: j.config.StateOf(j.role), Source: j.source, To: to, Dropped: j.dropped,
		Progress: func(p client.Progress) {
			report.Update(p, time.Since(start))
			j.line.show(report)
		},
	})
	return rebuilt, report, err
}

// A progressLine shows the progress of a rebuild: in place on a terminal, or else on a new line
// every two seconds.
type progressLine struct {
	w       io.Writer
	role    string
	inPlace bool
	shown   bool // the terminal has an unfinished line
	last    time.Time
}

func (l *progressLine) show(report framework.RebuildReport) {
	every, start, end := progressLineEvery, "", "\n"
	if l.inPlace {
		every, start, end = progressEvery, "\r\x1b[K", ""
	}
	if time.Since(l.last) < every || report.Events == 0 {
		return
	}
	l.last, l.shown = time.Now(), l.inPlace
	fmt.Fprintf(l.w, "%s%s: %d of %d events, %d %%, %.0f/s, %.0f s left%s",
		start, l.role, report.Events, report.Total, 100*report.Events/max(report.Total, 1), report.EventsPerSecond, report.ETASeconds, end)
}

func (l *progressLine) clear() {
	if l.shown {
		fmt.Fprint(l.w, "\r\x1b[K")
	}
}
