package server

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/tier"
)

// Tier configures where tiered topics keep their old records. The zero value turns tiering off.
type Tier struct {
	Location string // a directory that all nodes share, or s3://BUCKET/PREFIX; the process's AWS variables apply
	// Grace is how long the objects of deleted records stay. Default one day; -1 for none.
	Grace time.Duration

	// The fields below are for simulations; see tier.Settings.
	Store        blob.Store
	SliceBytes   int64
	MarkInterval time.Duration
}

// settings opens the store without accessing it.
func (t Tier) settings() (s tier.Settings, err error) {
	s = tier.Settings{Store: t.Store, Location: t.Location, CacheBytes: memoryDefault(128<<20, 8), SliceBytes: t.SliceBytes, MarkInterval: t.MarkInterval}
	s.CatchUpBytes = memoryDefault(128<<20, 16)
	s.Grace = cmp.Or(t.Grace, tier.DefaultGrace)
	if t.Location != "" && t.Store == nil {
		if s.Store, err = blob.Open(t.Location, os.Getenv); err != nil {
			return s, fmt.Errorf("--tier: %w", err)
		}
		s.Store = blob.Interruptible(s.Store)
	}
	return s, nil
}

// realDataDir returns the data directory if it is on the operating system's file system, and otherwise "".
func (c *Config) realDataDir() string {
	if info, err := c.Storage.Stat(c.Data); err != nil || info.Sys() == nil {
		return ""
	}
	return c.Data
}

func (c *Config) validateTier() error {
	settings, err := c.Tier.settings()
	backup, _ := c.Backup.open() // Validate has reported its error.
	switch {
	case err != nil:
		return err
	case c.Tier.Grace < -1:
		return fmt.Errorf("--tier-grace %s is negative; give a time such as 36h or 7d", c.Tier.Grace)
	case c.Tier.Grace != 0 && settings.Store == nil:
		return errors.New("--tier-grace has no effect without a tier; name its location with --tier")
	case blob.Overlap(settings.Store, backup):
		return errors.New("--tier and --backup overlap, so one loss would take both; give each a directory or prefix of its own")
	case c.Data != "" && blob.Overlap(settings.Store, blob.Directory(c.Data)):
		return errors.New("--tier overlaps the data directory, so it would free no space and be lost with the node; name a bucket or a shared directory")
	}
	return nil
}
