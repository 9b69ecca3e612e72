package framework

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	defaultPageRows = 100
	maxPageRows     = 1000
)

// A ListRequest selects a page of one list of an Index.
type ListRequest struct {
	Index, List string
	// From and To bound the values by which the rows are sorted, unless they are "". From is included
	// and To is not. Numbers are decimal, and times are in RFC 3339.
	From, To   string
	Descending bool
	// After is Next of the previous page.
	After string
	// Limit is the greatest number of rows, up to 1,000. Default 100.
	Limit int
}

// A Page is a part of a list.
type Page[S any] struct {
	Rows []ListedRow[S] `json:"rows"`
	// Next is the cursor for the next page, or "" on the last one. It is valid on every instance.
	Next string `json:"next,omitempty"`
}

// A ListedRow is a row with its id.
type ListedRow[S any] struct {
	ID    string `json:"id"`
	State S      `json:"state"`
}

// List returns a page of rows. An error says what is wrong with the request; tx.Err has any other.
func (m *ReadModel[S]) List(tx *state.Tx, request ListRequest) (Page[S], error) {
	i, limit := slices.Index(m.indexNames(), request.Index), cmp.Or(request.Limit, defaultPageRows)
	if i < 0 {
		return Page[S]{}, fmt.Errorf("%s has no index %q: declare it with Index", m.name, request.Index)
	}
	if limit < 1 || limit > maxPageRows {
		return Page[S]{}, fmt.Errorf("the limit is %d: use 1 to %d", limit, maxPageRows)
	}
	keys, err := request.keys(m.indexes[i].bound)
	if err != nil {
		return Page[S]{}, err
	}
	page := Page[S]{Rows: []ListedRow[S]{}}
	var order, id string
	for key := range indexEntries.Keys(tx, keys) {
		if len(page.Rows) == limit {
			page.Next = request.cursor(order, id)
			break
		}
		order, id = key[2], key[3]
		row, _ := m.Get(tx, id)
		page.Rows = append(page.Rows, ListedRow[S]{id, row})
	}
	return page, nil
}

// cursor names a place instead of a count, so that rows that come and go do not shift the pages. Its
// checksum catches a cursor that is cut off or belongs to another list.
func (q *ListRequest) cursor(order, id string) string {
	sum := crc32.ChecksumIEEE(fmt.Appendf(nil, "%q%q%t%q%q", q.Index, q.List, q.Descending, order, id))
	encode := base64.RawURLEncoding.EncodeToString
	return fmt.Sprintf("%s.%s.%08x", encode([]byte(order)), encode([]byte(id)), sum)
}

func (q *ListRequest) keys(bound func(string) (string, error)) (state.Range, error) {
	keys := state.Range{Prefix: []string{q.Index, q.List}, Descending: q.Descending}
	for key, text := range map[*[]string]string{&keys.From: q.From, &keys.To: q.To} {
		if text != "" {
			order, err := bound(text)
			if err != nil {
				return keys, err
			}
			*key = []string{order}
		}
	}
	if q.After == "" {
		return keys, nil
	}
	if parts := strings.Split(q.After, "."); len(parts) == 3 {
		order, _ := base64.RawURLEncoding.DecodeString(parts[0]) // The comparison finds all errors.
		id, _ := base64.RawURLEncoding.DecodeString(parts[1])
		if keys.After = []string{string(order), string(id)}; q.cursor(string(order), string(id)) == q.After {
			return keys, nil
		}
	}
	return keys, errors.New("the cursor is invalid: pass next of the previous page unchanged, with the same list and order")
}

// A lister is a ReadModel without its type parameter.
type lister interface {
	indexNames() []string
	page(tx *state.Tx, request ListRequest) (any, error)
}

func (m *ReadModel[S]) page(tx *state.Tx, request ListRequest) (any, error) {
	return m.List(tx, request)
}

// list responds with a page that is at least as new as the request's Consistency-Token.
func (a *routes) list(r *web.Request, model lister, index string) error {
	query, err := url.ParseQuery(r.RawQuery())
	if err != nil {
		return web.NewProblem(http.StatusBadRequest, "the query is invalid: %v", err)
	}
	for name := range query { // A filter that is ignored would look like one that matches everything.
		if !slices.Contains([]string{"limit", "after", "order", "from", "to", "component"}, name) {
			return web.NewProblem(http.StatusBadRequest, "there is no parameter %q: use limit, after, order, from or to", name)
		}
	}
	order := cmp.Or(query.Get("order"), "asc")
	if order != "asc" && order != "desc" {
		return web.NewProblem(http.StatusBadRequest, "order=%s: use asc or desc", order)
	}
	request := ListRequest{
		Index: index, List: r.Name("list"), From: query.Get("from"), To: query.Get("to"),
		Descending: order == "desc", After: query.Get("after"),
	}
	if request.Limit, err = r.QueryInt("limit", defaultPageRows, 1, maxPageRows); err != nil {
		return err
	}
	return a.read(r, "", func(tx *state.Tx) (any, error) {
		page, err := model.page(tx, request)
		if err != nil {
			return nil, web.NewProblem(http.StatusBadRequest, "%v", err)
		}
		return page, nil
	})
}
