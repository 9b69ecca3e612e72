package framework

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// ownBuild returns a hash of the executable. A program that cannot read itself is another build at each start.
var ownBuild = sync.OnceValue(func() string {
	file, err := os.Open("/proc/self/exe") // Unlike the path, this is still the running program after a deployment has replaced the file.
	if err != nil {
		path, _ := os.Executable() // Open rejects the empty path of a failure.
		if file, err = os.Open(path); err != nil {
			return rand.Text()
		}
	}
	defer file.Close()
	hash := xxhash.New()
	if _, err := io.Copy(hash, file); err != nil {
		return rand.Text()
	}
	return strconv.FormatUint(hash.Sum64(), 16)
})

// keptAcrossBuilds returns why the state of a ready session may have been folded by another build, or "".
func (s *session) keptAcrossBuilds() string {
	switch d := s.definition; {
	case d.external != nil:
		return "the tables in PostgreSQL are kept across builds, until Config.Version changes"
	case d.StateVersion != 0:
		return fmt.Sprintf("the state is kept across builds, until SetStateVersion changes from %d", d.StateVersion)
	case s.core.otherBuild && s.ready.Load():
		return "the state is kept across builds, because the log does not keep all its events"
	}
	return ""
}
