package psp

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// serveEntries serves a page of the ledger without the totals, which take a scan of all entries.
func (s *Server) serveEntries(r *web.Request, after string, limit int) error {
	page := provider.Ledger{Entries: []provider.Entry{}}
	tx := s.database.Begin()
	defer tx.Discard()
	for _, entry := range ledger.ScanAfter(tx, nil, []string{after}) {
		if len(page.Entries) == limit {
			page.Next = page.Entries[limit-1].Key
			break
		}
		page.Entries = append(page.Entries, entry)
	}
	if err := tx.Err(); err != nil {
		return err
	}
	return r.JSON(http.StatusOK, page)
}

// ReadEntries visits all entries in the directory of a stopped provider.
func ReadEntries(dir string, visit func(provider.Entry)) error {
	if !state.Exists(state.OSFS(), dir) {
		return fmt.Errorf("%s has no ledger", dir)
	}
	database, err := state.Open(state.Config{Dir: dir})
	if err != nil {
		return err
	}
	tx := database.Begin()
	for _, entry := range ledger.Scan(tx) {
		visit(entry)
	}
	err = tx.Err()
	tx.Discard()
	return errors.Join(err, database.Close())
}
