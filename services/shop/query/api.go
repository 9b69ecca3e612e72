package query

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// Limits of the API.
const (
	defaultSec = 2
	maxPage    = 500
	firstPage  = 50
)

// server serves the read model over HTTP.
type server struct {
	service *framework.Service
	now     func() time.Time
}

// Serve adds the read model's routes to its service.
func Serve(service *framework.Service, now func() time.Time) {
	a := &server{service: service, now: now}
	service.Handle(http.MethodGet, "/v1/orders", a.list)
	service.Handle(http.MethodGet, "/v1/orders/{id}", a.get)
	service.Handle(http.MethodGet, "/v1/orders/{id}/positions", a.positions)
	service.Handle(http.MethodGet, "/v1/stock", a.allStock)
	service.Handle(http.MethodGet, "/v1/stock/{sku}", a.stock)
}

// get responds with one order, at least as fresh as the token and, with until, in that status or a final one. It waits
// up to wait seconds.
func (a *server) get(r *web.Request) error {
	id := r.Name("id")
	wait, err := parse.Seconds(cmp.Or(r.Query("wait"), strconv.Itoa(defaultSec)))
	if err != nil || wait < 0 || wait > api.MaxWait {
		return web.NewProblem(http.StatusBadRequest, "wait=%.40s: expected seconds or a duration, at most %v", r.Query("wait"), api.MaxWait)
	}
	until := r.Query("until")
	if until != "" && !slices.Contains(api.Statuses(), until) {
		return web.NewProblem(http.StatusBadRequest, "until=%s: expected one of %s", until, strings.Join(api.Statuses(), ", "))
	}
	token := api.Token{Offset: -1}
	if text := r.Header("Consistency-Token"); text != "" {
		if token, err = api.ParseToken(text); err != nil {
			return web.NewProblem(http.StatusBadRequest, "%v", err)
		}
		written := client.Offsets{}
		written.Set(token.Topic, min(token.Partition, math.MaxUint16), token.Offset+1) // The limit bounds the memory.
		if err := a.service.CheckToken(r.Context(), text, written); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), wait)
	defer cancel()
	var d api.Document
	var found, fresh, erased, parked bool
	find := func(tx *state.Tx) bool {
		fresh = token.Offset < 0 || tx.Folded().Offset(token.Topic, token.Partition) > token.Offset
		d, found = documents.Get(tx, id)
		d = d.Select(r.Query("outside") == "true")
		erased = framework.IsErased(tx, event.OrderEvents, id)
		parked = !found && isOrderParked(tx, id)
		return found || erased || !fresh // A state that is behind the token needs no confirmation of that.
	}
	if token.Offset >= 0 || until != "" {
		err = a.service.Await(ctx, func(tx *state.Tx) (bool, error) {
			find(tx)
			waits := until != "" && (!found || d.Status() != until && !api.IsFinal(d.Status()))
			return erased || fresh && !waits, nil
		})
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return notReady(err)
		}
	}
	switch err := a.service.Lookup(r.Context(), find); {
	case err != nil:
		return notReady(err)
	case erased:
		return api.ErasedProblem(id)
	case !fresh:
		return web.NewProblem(http.StatusServiceUnavailable, "the read model has not processed this order yet").WithRetryAfter(1)
	case parked:
		return parkedProblem("this order")
	case !found:
		return web.NewProblem(http.StatusNotFound, "no such order: %q", id)
	}
	view := d.View(id, a.now())
	r.SetHeader("ETag", `"`+a.service.MarkToken(strconv.FormatInt(view.Version, 10)+"-"+view.Status)+`"`)
	return r.JSON(http.StatusOK, view)
}

// positions responds with the positions of an order's events in other streams, when the view has reached the requested
// offsets.
func (a *server) positions(r *web.Request) error {
	target, err := client.ParseOffsets(r.Query("cut"))
	if err != nil {
		return web.NewProblem(http.StatusBadRequest, "%v", err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), defaultSec*time.Second)
	defer cancel()
	var list []api.Position
	err = a.service.Await(ctx, func(tx *state.Tx) (bool, error) {
		list = []api.Position{}
		for _, row := range timeline.Scan(tx, r.Name("id")) {
			list = append(list, row)
		}
		return tx.Folded().Includes(target), tx.Err()
	})
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return web.NewProblem(http.StatusServiceUnavailable, "the read model has not reached the offsets yet").WithRetryAfter(1)
	}
	if err != nil {
		return notReady(err)
	}
	return r.JSON(http.StatusOK, list)
}

// A Page is a page of orders. Next, if not "", is the cursor of the next one.
type Page struct {
	Orders []api.View `json:"orders"`
	Next   string     `json:"next,omitempty"`
}

// list responds with orders, newest first, optionally of one customer and one status.
func (a *server) list(r *web.Request) error {
	limit, err := r.QueryInt("limit", firstPage, 1, maxPage)
	if err != nil {
		return err
	}
	customer, status := r.Query("customerId"), r.Query("status")
	if status != "" && !slices.Contains(api.Statuses(), status) {
		return web.NewProblem(http.StatusBadRequest, "status=%s: expected one of %s", status, strings.Join(api.Statuses(), ", "))
	}
	table, prefix := byTime, []string{}
	switch {
	case customer != "":
		table, prefix = byCustomer, []string{customer}
	case status != "":
		table, prefix = byStatus, []string{status}
	}
	after, err := parseCursor(r.Query("cursor"))
	if err != nil {
		return err
	}
	page := Page{Orders: []api.View{}}
	err = a.service.Lookup(r.Context(), func(tx *state.Tx) bool {
		rows := table.Scan(tx, prefix...)
		if after != nil {
			rows = table.ScanAfter(tx, prefix, after)
		}
		last := ""
		for key := range rows {
			at, entry := key[len(key)-2], key[len(key)-1]
			id, d := listed(tx, entry)
			if customer != "" && status != "" && d.Status() != status {
				continue
			}
			if len(page.Orders) == limit {
				page.Next = last
				break
			}
			page.Orders = append(page.Orders, d.View(id, a.now()))
			last = at + "." + entry
		}
		return len(page.Orders) > 0
	})
	if err != nil {
		return notReady(err)
	}
	return r.JSON(http.StatusOK, page)
}

func parseCursor(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	at, id, found := strings.Cut(text, ".")
	if !found || len(at) != 16 {
		return nil, web.NewProblem(http.StatusBadRequest, "cursor %.80q is invalid", text)
	}
	return []string{at, id}, nil
}

func (a *server) stock(r *web.Request) error {
	list, err := a.stockOf(r, r.Name("sku"))
	switch {
	case err != nil:
		return err
	case len(list) == 0:
		return web.NewProblem(http.StatusNotFound, "no stock of %q", r.Name("sku"))
	}
	return r.JSON(http.StatusOK, list[0])
}

func (a *server) allStock(r *web.Request) error {
	list, err := a.stockOf(r)
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, map[string]any{"stock": list})
}

func (a *server) stockOf(r *web.Request, sku ...string) ([]api.StockView, error) {
	list, parked := []api.StockView{}, false
	err := a.service.Lookup(r.Context(), func(tx *state.Tx) bool {
		for key, row := range stocks.Scan(tx, sku...) {
			list = append(list, api.StockView{SKU: key[0], Warehouse: key[1], StockRow: row})
		}
		parked = len(list) == 0 && isStockParked(tx)
		return len(list) > 0
	})
	if err == nil && parked {
		return nil, parkedProblem("the warehouse")
	}
	return list, notReady(err)
}

func notReady(err error) error {
	if errors.Is(err, framework.ErrNotReady) || errors.Is(err, context.Canceled) {
		return web.NewProblem(http.StatusServiceUnavailable, "read model: %v", err).WithRetryAfter(1)
	}
	return err
}
