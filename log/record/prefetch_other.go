//go:build !amd64

package record

const canPrefetch = false

func prefetch([]byte) {}
