package server

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// minBackupRetention leaves a new chain the time to finish before the next one is due.
const minBackupRetention = 5 * time.Minute

// Backup configures the continuous backup. The zero value turns it off.
type Backup struct {
	Location  string        // a directory or s3://BUCKET/PREFIX; the process's AWS variables apply
	Retention time.Duration // how far back a restore can go; default 7 days
	Store     blob.Store    // replaces what Location names, in simulations
}

// open returns the store without accessing it, or nil if there is none.
func (b Backup) open() (blob.Store, error) {
	switch {
	case b.Location == "" && b.Retention != 0:
		return nil, fmt.Errorf("a backup retention of %s has no effect without a backup; name its location with --backup", b.Retention)
	case b.Retention != 0 && b.Retention < minBackupRetention:
		return nil, fmt.Errorf("backup retention %s: at least %s", b.Retention, minBackupRetention)
	case b.Location == "" || b.Store != nil:
		return b.Store, nil
	}
	store, err := blob.Open(b.Location, os.Getenv)
	if err != nil {
		return nil, fmt.Errorf("--backup: %w", err)
	}
	return store, nil
}

// openBackup must be called before replication starts.
func (s *Server) openBackup(cold blob.Store) error {
	s.backupSource = &backup.Source{Replication: s.replication, Log: s.log, Index: s.index, View: s.broker.View, Clock: s.broker.Clock(), Tier: cold}
	s.backupSource.OpenWithoutACL = isTrue(s.config.brokerValue(meta.KeyAllowEveryone))
	config := s.config.Backup
	store, err := config.open()
	if store != nil {
		s.archiver = backup.NewArchiver(backup.Config{
			Node: s.config.Node, Location: config.Location, Store: store, Retention: cmp.Or(config.Retention, backup.DefaultRetention),
			Source: s.backupSource, Ready: s.readyForBackup, Logger: s.logger, Warning: locationWarning(store, s.config.Data),
			DataDir: s.config.realDataDir(), CatchUpBytes: memoryDefault(96<<20, 32),
		})
	}
	return err
}

func (s *Server) readyForBackup() error {
	if _, compared := s.broker.Clock().LowerBound(); !compared {
		return errors.New("the nodes have not compared their clocks yet")
	}
	return s.broker.Ready()
}

// locationWarning returns a problem if a store would be lost together with the data directory, and otherwise "".
func locationWarning(store blob.Store, data string) string {
	dir, isLocal := store.(blob.Directory)
	dataInfo, err := os.Stat(data)
	if !isLocal || err != nil {
		return ""
	}
	path, _ := filepath.Abs(string(dir)) // If that fails, so do the uploads.
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}
		if info, err := os.Stat(path); err == nil && os.SameFile(info, dataInfo) {
			return "the backup is inside the data directory, and would be lost with it; give --backup a location on another disk"
		}
	}
	return ""
}

// finishBackup is the first step of Close, so that clients do not wait for the store.
func (s *Server) finishBackup() error {
	if s.archiver != nil && !s.fatalCalled.Load() {
		s.archiver.Finish()
	}
	return nil
}

// backupStats returns zeros if the node has no continuous backup.
func (s *Server) backupStats() backup.Stats {
	if s.archiver == nil {
		return backup.Stats{}
	}
	return s.archiver.Stats()
}

func (s *Server) observeBackup() {
	var (
		age      = metrics.NewDesc(metrics.KindGauge, "stela_backup_age_seconds", "How much a disaster would lose now; 0 without a continuous backup.")
		uploaded = metrics.NewDesc(metrics.KindCounter, "stela_backup_uploaded_bytes_total", "Bytes that this node has added to the continuous backup.")
		failures = metrics.NewDesc(metrics.KindCounter, "stela_backup_failures_total", "Uploads, points and deletions of the continuous backup that failed.")
	)
	s.registry.Observe(func(tell metrics.Emit) {
		stats := s.backupStats()
		tell(age, stats.Age.Seconds())
		tell(uploaded, float64(stats.UploadedBytes))
		tell(failures, float64(stats.Failures))
	})
}
