package apierr

import (
	"errors"
	"fmt"
)

// KeepUnknown returns the error of a request that was retried. If an earlier attempt ended in
// unknown, which wraps ErrTimedOut, the result has only the text of the last error: its sentinel
// might promise that nothing was done. If unknown is nil, the result is last.
func KeepUnknown(unknown, last error) error {
	if unknown == nil || errors.Is(last, ErrTimedOut) {
		return last
	}
	return fmt.Errorf("%w; the retry failed: %s", unknown, last.Error())
}
