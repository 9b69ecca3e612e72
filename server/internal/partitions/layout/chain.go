package layout

import "regexp"

var chainDir = regexp.MustCompile(`^\d{8}T\d{6}\.\d{3}Z-[a-z0-9]{8}/$`)

// IsChainDir reports whether an entry of a location is the directory of a backup's chain.
func IsChainDir(name string) bool { return chainDir.MatchString(name) }
