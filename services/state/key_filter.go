package state

import "github.com/stela-db/stela/internal/keyfilter"

const keyFilterBytes = 4 << 20

// loadKeyFilter builds the filter of all keys in the background. Half of a service's lookups are
// for new streams and causes. A transaction adds its keys to the filter before it writes them.
func (d *Database) loadKeyFilter() {
	d.filter = keyfilter.New(min(keyFilterBytes, 4*d.config.CacheBytes))
	d.filter.Add([]byte{spaceVersion}) // Reset writes it without a transaction.
	tx := d.Begin()
	d.filter.Load(func(add func([]byte) bool) error {
		defer tx.Discard()
		for key := range tx.scan([]byte{0}, []byte{0xff}) {
			if !add(key) {
				break
			}
		}
		return tx.Err()
	})
}
