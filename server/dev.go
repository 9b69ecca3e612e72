package server

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// validateDev keeps a development node out of clusters, backups and tiers, which would outlive its data.
func (c Config) validateDev() error {
	var flag string
	switch {
	case !c.Dev:
		return nil
	case len(c.Peers) > 0:
		flag = "--peers"
	case len(c.Join) > 0:
		flag = "--join"
	case c.Cluster != "":
		flag = "--raft"
	case c.Backup.Location != "":
		flag = "--backup"
	case c.Tier.Location != "":
		flag = "--tier"
	default:
		return nil
	}
	return fmt.Errorf("--dev runs a single throwaway node, which cannot have %s: leave out one of the two", flag)
}

// checkDevLevel returns an error until a development node has raised its feature level. That takes only
// milliseconds, but a test uses the node as soon as it is ready.
func (s *Server) checkDevLevel() error {
	if s.config.Dev && s.broker.View().Level() < min(meta.NewestLevel, cmp.Or(s.config.HoldFeatureLevel, meta.NewestLevel)) {
		return errors.New("the feature level is being raised")
	}
	return nil
}

// advertiser returns httpapi.Config.Advertise.
func (s *Server) advertiser() func(host string, port int32) {
	if !s.config.Dev {
		return nil
	}
	return s.kafka.Advertise
}
