package server

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/api/admin"
)

func TestExpiryWarnings(t *testing.T) {
	expires := time.Date(2030, 6, 1, 0, 0, 0, 0, time.UTC)
	for validity, want := range map[time.Duration]string{
		825 * day: "[-30d -7d -1d 0d 1d 2d]",
		10 * day:  "[-5d -1d 0d 1d 2d]", // the first two at once
		2 * day:   "[-1d 0d 1d 2d]",
	} {
		var warned expiryWarnings
		certificate := &x509.Certificate{NotBefore: expires.Add(-validity), NotAfter: expires}
		var got []string
		for now := certificate.NotBefore; now.Before(expires.Add(3 * day)); now = now.Add(time.Hour) {
			if warned.due(certificate, now) {
				got = append(got, fmt.Sprintf("%dd", now.Sub(expires)/day))
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("valid for %d days: warnings after %v, wanted %s", validity/day, got, want)
		}
		renewed := &x509.Certificate{NotBefore: expires, NotAfter: expires.Add(90 * day)}
		if warned.due(renewed, expires) || !warned.due(renewed, renewed.NotAfter.Add(-day)) {
			t.Error("a renewed certificate has no warnings of its own")
		}
	}
}

func TestExpiringCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"n1"}}, Validity: 3 * time.Hour}); err != nil {
			t.Fatal(err)
		}
		logged := &bytes.Buffer{}
		config := onDisk(vfs.NewMem(), network.NewPipes())
		config.Certs, config.Logger = folder, slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
		s := open(t, config)
		check := func(warnings int) {
			t.Helper()
			synctest.Wait()
			if n := strings.Count(logged.String(), "certificate of this node expires"); n != warnings {
				t.Errorf("%d warnings, wanted %d: %s", n, warnings, logged)
			}
			certificate, err := certs.NodeCertificate(folder, 1)
			if err != nil {
				t.Fatal(err)
			}
			text := &strings.Builder{}
			if err := s.registry.Write(text); err != nil {
				t.Fatal(err)
			}
			if want := fmt.Sprintf("stela_tls_certificate_expiry_timestamp_seconds %g\n", float64(certificate.NotAfter.Unix())); !strings.Contains(text.String(), want) {
				t.Errorf("the metrics have no %s", want)
			}
		}
		check(0)
		time.Sleep(2 * time.Hour)
		check(1)
		if _, err := certs.Renew(folder, 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Hour)
		check(1)
		closeNode(t, s)
	})
}

func TestHealthFollowsACertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		issue := func(validity time.Duration, nodes map[int32][]string) {
			_, err := certs.Create(folder, certs.Set{Nodes: nodes, Validity: validity})
			noError(t, err)
		}
		issue(0, map[int32][]string{1: {"n1"}, 2: {"n2"}})
		issue(time.Minute, map[int32][]string{3: {"n3"}})
		c := &trio{t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{}, nodes: map[int32]*Server{}}
		c.change = func(config *Config) { config.Certs = folder }
		t.Cleanup(c.stop)
		for id := range int32(3) {
			c.disks[id+1] = vfs.NewMem()
			c.start(id + 1)
		}
		c.ready()
		wantAfter := func(wait time.Duration, status, summary string, isSafe bool) {
			t.Helper()
			time.Sleep(wait)
			h := c.nodes[1].admin.Health(t.Context())
			if h.Status != status || !strings.HasPrefix(h.Summary, summary) || (h.Nodes[2].Problem == "") != isSafe {
				t.Errorf("got %+v and %q, want %s: %s", h.Diagnosis, h.Nodes[2].Problem, status, summary)
			}
		}
		wantAfter(10*time.Second, admin.Degraded, "Node 3 has a certificate, which expires at", true)
		wantAfter(time.Minute, admin.Unavailable, "Node 3 has a certificate, which expired at", false)
		issue(0, map[int32][]string{3: {"n3"}})
		wantAfter(2*time.Second, admin.Healthy, "All 3 nodes", true)
	})
}
