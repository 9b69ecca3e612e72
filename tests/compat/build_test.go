package compat

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// oldRelease is the commit of the previous release.
const oldRelease = testprogram.PreviousRelease

// oldLevel is its newest feature level.
const oldLevel = 10

// folders are the commits whose data directories are in testdata: each release, and each change of the format.
var folders = []string{"d7b586f", "79d7edc", "5bc0182", "30eb2e6", "272d959", "a22db31", "0cf3816c", "7eb40cdb", "f516eed6", "06706299"}

var remake = flag.Bool("remake", false, "write testdata instead of comparing with it")

// built is the directory with stela and shop of this tree.
var built string

func TestMain(m *testing.M) {
	os.Exit(testprogram.With(func() int {
		built = filepath.Dir(testprogram.Path("stela"))
		return m.Run()
	}))
}
