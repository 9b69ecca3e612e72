package server

import (
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/fulldisk"
)

func TestLimitedFileSystems(t *testing.T) {
	for _, test := range []struct {
		name  string
		kind  errorfs.OpKind
		path  string // on which the operation fails; empty for all
		err   error
		cause string // why the node does not start
	}{
		{"below a squashfs", errorfs.OpFileSync, "/", syscall.EINVAL, ""},
		{"below a read-only mount", errorfs.OpFileSync, "/srv", syscall.EROFS, ""},
		{"below a failing disk", errorfs.OpFileSync, "/srv", syscall.EIO, "input/output error"},
		{"no syncs of directories", errorfs.OpFileSync, "/srv/data", syscall.EINVAL, "use another file system"},
		{"no fallocate", errorfs.OpFilePreallocate, "", syscall.EOPNOTSUPP, ""},
		{"a sandbox forbids fallocate", errorfs.OpFilePreallocate, "", syscall.EPERM, ""},
		{"fallocate is invalid", errorfs.OpFilePreallocate, "", syscall.EINVAL, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				disk := errorfs.Wrap(fulldisk.New(vfs.NewMem(), 256<<20), errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind == test.kind && (test.path == "" || op.Path == test.path) {
						return test.err
					}
					return nil
				}))
				s, err := New(Config{
					Data: "/srv/data", Storage: disk, SegmentBytes: 16 << 20, Fatal: func(err error) { t.Error(err) },
					Network: network.NewPipes().Host("n1"), Kafka: []Listener{{Bind: "n1:9092"}}, HTTP: "n1:9644",
				})
				if err != nil {
					if test.cause == "" || !strings.Contains(err.Error(), test.cause) {
						t.Errorf("got %v, want %q", err, test.cause)
					}
					return
				}
				defer s.Close()
				if ballast, _ := disk.List("/srv/data/ballast"); test.cause != "" || len(ballast) == 0 {
					t.Errorf("the node started with the ballast %v; want the error %q", ballast, test.cause)
				}
			})
		})
	}
}
