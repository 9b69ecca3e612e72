package oncall

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/web"
)

// A Client calls the routes of one service.
type Client struct {
	// Do makes a call whose path may have a query.
	Do func(ctx context.Context, call web.Call) error
	// Waiting, if set, hears of the progress while an instance of a divided entity reads the partitions of others.
	Waiting func(detail string)
}

// List visits the pages of a list. It takes any limit, and 0 for none. It returns the After with which the list continues, or "".
func (c Client) List(ctx context.Context, kind Kind, filter Filter, visit func([]Item) error) (next string, _ error) {
	return pages(&filter, func() (page Page, err error) {
		query := url.Values{"limit": {strconv.Itoa(filter.pageSize())}}
		for name, text := range filter.parameters() {
			if *text != "" {
				query.Set(name, *text)
			}
		}
		if err := c.do(ctx, web.Call{Path: kind.path() + "?" + query.Encode(), Into: &page}); err != nil {
			return page, err
		}
		return page, visit(page.Items)
	})
}

// Act applies an action page by page, and visits each result. It takes any limit, and 0 for none. It returns the sum
// of the results without their items, also after an error. Its Next then repeats the page that has failed.
func (c Client) Act(ctx context.Context, verb Verb, request Request, visit func([]Item) error) (sum Result, err error) {
	if verb == Move && !request.To.IsZero() {
		// Version 0.8 would change the timers' InputTime, and rejects a request with this member.
		request.By = cmp.Or(request.By, "0s")
	}
	sum.Next, err = pages(&request.Filter, func() (Page, error) {
		var result Result
		err := c.do(ctx, web.Call{Method: http.MethodPost, Path: verb.path(), Body: request, Into: &result})
		if problem, ok := errors.AsType[*web.Problem](err); ok && strings.HasSuffix(problem.Detail, `no member "by"`) {
			err = OlderInstance("that has answered")
		}
		if err != nil {
			return Page{}, err
		}
		sum.Changed, sum.Failed, sum.Hidden = sum.Changed+result.Changed, sum.Failed+result.Failed, result.Hidden
		return result.Page, visit(result.Items)
	})
	if err != nil {
		sum.Next = cmp.Or(sum.Next, request.After)
	}
	return sum, err
}

// pages calls get with the filter set to one page after the other, and to what is left of its limit.
func pages(filter *Filter, get func() (Page, error)) (next string, _ error) {
	for {
		page, err := get()
		if err != nil || page.Next == "" || filter.Limit > 0 && filter.Limit <= len(page.Items) {
			return page.Next, err
		}
		filter.After, filter.Limit = page.Next, max(0, filter.Limit-len(page.Items))
	}
}

func (f *Filter) pageSize() int { return min(cmp.Or(f.Limit, MaxPage), MaxPage) }

func (c Client) do(ctx context.Context, call web.Call) error {
	for {
		err := c.Do(ctx, call)
		if !isLoading(err) {
			return err
		}
		if problem, _ := errors.AsType[*web.Problem](err); c.Waiting != nil {
			c.Waiting(strings.TrimSuffix(problem.Detail, repeat))
		}
		if err := sleep.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// isLoading reports whether a Mirror has made progress, and needs the request again to continue.
func isLoading(err error) bool {
	problem, ok := errors.AsType[*web.Problem](err)
	return ok && problem.Status == http.StatusServiceUnavailable && strings.HasPrefix(problem.Detail, loading)
}
