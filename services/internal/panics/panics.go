// Package panics describes a panic of a service's own code in one line, which fits into a log entry
// and into the reason of a parked event.
package panics

import (
	"fmt"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// maxPlaces keeps the line short after a panic deep inside a library.
const maxPlaces = 4

// framework matches the functions that call a service's code.
var framework = regexp.MustCompile(`^github\.com/stela-db/stela/services/(framework|framework/postgres|state)\.`)

// Describe returns the cause of a panic, its place, and the calls that led there from the handler.
// The deferred function that has recovered must call it, because the stack is gone afterwards.
func Describe(cause any) string {
	var callers [128]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	var places []string
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		isFramework := framework.MatchString(frame.Function)
		if isFramework && len(places) > 0 {
			break
		}
		if !isFramework && !strings.HasPrefix(frame.Function, "runtime.") {
			file := path.Join(path.Base(path.Dir(frame.File)), path.Base(frame.File))
			places = append(places, fmt.Sprintf("%s:%d", file, frame.Line))
		}
	}
	if len(places) == 0 {
		return fmt.Sprint(cause)
	}
	places = slices.Delete(places, 1, 1+max(0, len(places)-maxPlaces))
	return fmt.Sprintf("%v (at %s)", cause, strings.Join(places, ", from "))
}
