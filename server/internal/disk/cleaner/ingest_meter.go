package cleaner

import (
	"sync"
	"time"
)

// ingestWindow is the shortest time over which the producers' rate is measured.
const ingestWindow = time.Second

// An IngestMeter measures how fast the log grows without what cleaners write. The zero value is ready to use, from any goroutine.
type IngestMeter struct {
	mu    sync.Mutex // guards the rest
	at    time.Time
	bytes int64
	rate  float64
}

// Rate returns the bytes a second by which ingested has grown between the last two measurements.
func (m *IngestMeter) Rate(ingested func() int64) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if elapsed := time.Since(m.at); elapsed >= ingestWindow {
		bytes := ingested()
		m.at, m.bytes, m.rate = time.Now(), bytes, float64(max(0, bytes-m.bytes))/elapsed.Seconds()
	}
	return m.rate
}
