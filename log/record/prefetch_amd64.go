package record

const canPrefetch = true

// prefetch starts to load b into the processor's cache, and does not wait for it.
//
//go:noescape
func prefetch(b []byte)
