package parse

import (
	"fmt"
	"regexp"
	"strings"
)

var sizeSyntax = regexp.MustCompile(`^([-+]?\d*\.?\d+) *(?:([kmgtp])(i?b?)|b|bytes?)?$`)

// Size reads a number of bytes, such as "1048576", "512KB", "1Gi" or "1.5 GiB", in either case. KB and
// MB are powers of 1000. KiB and Ki are powers of 1024, and so is K, as for Java, Docker and systemd.
func Size(text string) (int64, error) {
	parts := sizeSyntax.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if parts == nil || len(text) > maxBytes || parts[2] == "" && strings.Contains(parts[1], ".") {
		return 0, fmt.Errorf("%.40q is not a number of bytes; write it like 1048576, 64MiB or 1.5GB, without separators", text)
	}
	unit, base := int64(1), int64(1024)
	if parts[3] == "b" {
		base = 1000
	}
	for range strings.Index(" kmgtp", parts[2]) {
		unit *= base
	}
	size := multiply(parts[1], unit)
	if !size.IsInt64() {
		return 0, fmt.Errorf("%.40q is too large; give less than 8192PiB", text)
	}
	return size.Int64(), nil
}
