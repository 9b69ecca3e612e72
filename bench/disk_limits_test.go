package bench

import (
	"math"
	"os"
	"testing"
)

func TestMeasureDisk(t *testing.T) {
	for name, figure := range map[string]string{"catch-up": FigureDiskWrite, "one-in-flight": FigureMajorityP99} {
		r := &run{bench: &bench{Quick: true, Data: t.TempDir()}, config: workloadNamed(name), diskLimits: Figures{}}
		err := r.measureDisk(t.Context())
		if got := r.diskLimits; err != nil || got[figure] <= 0 || got[FigureMajorityP99] > got[FigureSyncP99] {
			t.Errorf("%s: %v, %v", name, got, err)
		}
		if left, err := os.ReadDir(r.Data); err != nil || len(left) > 0 {
			t.Errorf("%s left %v behind: %v", name, left, err)
		}
	}
}

func TestDiskShare(t *testing.T) {
	for _, test := range []struct {
		kind, part string
		want       float64
	}{
		{KindProduce, "", 0.8}, // Three replicas write 240 MB/s.
		{KindCatchUp, partCold, 0.16},
		{KindCatchUp, partProducing, 0.2}, // The producer takes a fifth of the disk's time.
	} {
		r := &run{
			config:     Config{Kind: test.kind, Nodes: 3, Rate: 20_000, RecordBytes: 1000},
			diskLimits: Figures{FigureDiskWrite: 300, FigureDiskRead: 500},
		}
		f := measurement{part: test.part, figures: Figures{FigureThroughput: 80}}
		r.addDiskLimits(f)
		if got := f.figures[FigureDiskShare]; math.Abs(got-test.want) > 1e-9 {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
