package psp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// pageTimeout bounds the request for one page of the ledger.
const pageTimeout = 30 * time.Second

// serveEntries serves a page of the ledger without the totals, which take a scan of all entries.
func (s *Server) serveEntries(r *web.Request, after string, limit int) error {
	page := Ledger{Entries: []Entry{}}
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

// Entries visits all entries of the ledger in the order of their keys.
func (c *Client) Entries(ctx context.Context, visit func(Entry)) error {
	for after := ""; ; {
		var page Ledger
		request, cancel := context.WithTimeout(ctx, pageTimeout)
		_, err := c.web.Do(request, web.Call{Path: "/v1/ledger?totals=false&after=" + url.QueryEscape(after), Into: &page})
		cancel()
		if err != nil {
			return err
		}
		for _, entry := range page.Entries {
			visit(entry)
		}
		if after = page.Next; after == "" {
			return nil
		}
	}
}

// ReadEntries visits all entries in the directory of a stopped provider.
func ReadEntries(dir string, visit func(Entry)) error {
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
