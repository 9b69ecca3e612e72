package oncall

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/services/web"
)

const (
	// MaxPage bounds the items of one response.
	MaxPage     = 1000
	defaultPage = 100
	// readTimeout and actTimeout together are shorter than the time that a web.Client waits.
	readTimeout, actTimeout = 10 * time.Second, 15 * time.Second
	// maxDeciding bounds the streams that one action decides on at a time, so that it leaves room for the service's work.
	maxDeciding = 64
)

// A Service is all that the routes need of an instance. Its methods are called concurrently.
type Service interface {
	// Names returns the calls and timers that may be pending.
	Names(ctx context.Context) ([]Name, error)
	// Read visits sources that have the current state of a stream, or of all streams for "".
	Read(ctx context.Context, stream string, visit func([]Source)) error
	// End returns the end offset of each partition of the service's topic.
	End(ctx context.Context) ([]int64, error)
	// CheckMove returns the error of OlderInstance if such an instance is running.
	CheckMove(ctx context.Context) error
	// Complete adds what the rows of the outbox do not say.
	Complete(ctx context.Context, items []Item)
	// Decide waits for the decision on a step, and reports whether the stream has its record.
	Decide(ctx context.Context, step *Step) (wrote bool, err error)
}

// OlderInstance returns the error of a move while an instance of version 0.8 runs. That one would give the handler
// the new due time, and a recurring timer would then skip or repeat periods.
func OlderInstance(which string) error {
	return web.NewProblem(http.StatusConflict, "the instance %s has an older framework, "+
		"which would change the InputTime of a moved timer: upgrade or stop it first", which)
}

// Routes serve the lists and the actions of a service.
type Routes struct {
	Service Service
	Name    string
	Topic   string // "" for a read model
	Now     func() time.Time
}

// AddTo adds the routes to a server. Its guard has to check the permissions that do not depend on the topic.
func (o *Routes) AddTo(server *web.Server) {
	for _, kind := range []Kind{Calls, Timers} {
		server.Handle(http.MethodGet, kind.path(), func(r *web.Request) error { return o.serveList(r, kind) })
		for _, verb := range kind.Verbs() {
			server.Handle(http.MethodPost, verb.path(), func(r *web.Request) error { return o.serveAction(r, verb) })
		}
	}
}

func (k Kind) path() string { return "/ops/" + string(k) }
func (v Verb) path() string { return v.Kind().path() + "/" + string(v) }

// parameters returns the texts of a filter by their names in a URL.
func (f *Filter) parameters() map[string]*string {
	return map[string]*string{"name": &f.Name, "stream": &f.Stream, "key": &f.Key, "state": &f.State, "after": &f.After}
}

func (o *Routes) mayRead(r *web.Request) bool { return o.Topic == "" || r.MayRead(o.Topic) }

func (o *Routes) forbidden() error {
	return web.NewProblem(http.StatusForbidden, "the calls and timers of %s need Read on topic %s", o.Name, o.Topic)
}

func (o *Routes) serveList(r *web.Request, kind Kind) (err error) {
	if !o.mayRead(r) {
		return o.forbidden()
	}
	var filter Filter
	parameters := filter.parameters()
	given, _ := url.ParseQuery(r.RawQuery()) // The server has checked the encoding.
	for name := range given {
		if text := parameters[name]; text != nil {
			*text = r.Query(name)
		} else if name != "limit" && name != "component" {
			return web.NewProblem(http.StatusBadRequest, "there is no parameter %.40q: use %s or limit", name, strings.Join(slices.Sorted(maps.Keys(parameters)), ", "))
		}
	}
	if filter.Limit, err = r.QueryInt("limit", defaultPage, 1, MaxPage); err != nil {
		return err
	}
	if err := filter.Check(kind); err != nil {
		return web.NewProblem(http.StatusBadRequest, "%v", err)
	}
	page, _, err := o.list(r.Context(), kind, filter, false)
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, page)
}

// list returns a page, and the names that it may have.
func (o *Routes) list(ctx context.Context, kind Kind, filter Filter, isAction bool) (page Page, _ []Name, _ error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	all, err := o.Service.Names(ctx)
	if err != nil {
		return page, nil, err
	}
	q := query{Filter: filter, now: o.Now()}
	q.Limit = filter.pageSize()
	q.after, _ = filter.start(kind) // The filter has been checked.
	var known []string
	for _, name := range all {
		if name.Kind != kind {
			continue
		}
		// After a rename, the log and the console still have the first name.
		if known = append(known, name.Declared); filter.Name == "" || filter.Name == name.Declared || strings.HasSuffix(name.Effect, ":"+filter.Name) {
			q.names = append(q.names, name)
		}
	}
	switch {
	case len(q.names) > 0:
		page, err = o.read(ctx, &q, isAction)
	case filter.Name != "":
		err = web.NewProblem(http.StatusNotFound, "%s has no %s named %.40q; it has: %s", o.Name, kind, filter.Name, cmp.Or(strings.Join(known, ", "), "none"))
	default:
		page.Items = []Item{}
	}
	if len(page.Items) > 0 && err == nil {
		o.Service.Complete(ctx, page.Items)
	}
	return page, q.names, err
}

// read returns a page of a list, or of what existed when an action began.
func (o *Routes) read(ctx context.Context, q *query, isAction bool) (page Page, err error) {
	if !isAction {
		q.after.Began = nil
	} else if q.after.Began == nil && q.Key == "" { // A key needs no second page.
		q.after.Began, err = o.Service.End(ctx)
	}
	if err != nil {
		return page, err
	}
	err = o.Service.Read(ctx, q.Stream, func(sources []Source) {
		page = q.page(sources)
		if isAction && q.Key != "" && len(page.Items) == 0 {
			page = q.successors(sources)
		}
	})
	return page, err
}

func (o *Routes) serveAction(r *web.Request, verb Verb) error {
	if err := r.CheckTopic(o.Topic); err != nil {
		return err
	}
	request, err := decodeRequest(r, verb)
	if err == nil && verb == Move {
		ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
		defer cancel()
		err = o.Service.CheckMove(ctx)
	}
	if err != nil {
		return err
	}
	if !o.mayRead(r) {
		return o.actUnseen(r, verb, request)
	}
	result, err := o.act(r.Context(), verb, request)
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, result)
}

func decodeRequest(r *web.Request, verb Verb) (*Request, error) {
	var request Request
	var members map[string]any
	if err := r.DecodeJSON(&request); err != nil {
		return nil, err
	}
	_ = r.DecodeJSON(&members) // It is an object, since it fits the struct.
	for name, value := range members {
		// A filter that is misspelled or empty would widen the action.
		isFilter := request.parameters()[name] != nil
		if !isFilter && !slices.Contains([]string{"limit", "all", "to", "by", "reason", "operator", "preview"}, name) {
			return nil, web.NewProblem(http.StatusBadRequest, "body: there is no member %.40q", name)
		}
		if isFilter && name != "after" && (value == nil || value == "") {
			return nil, web.NewProblem(http.StatusBadRequest, "body: %s is empty: give it a value, or leave it out", name)
		}
	}
	if err := request.Check(verb); err != nil {
		return nil, web.NewProblem(http.StatusBadRequest, "%v", err)
	}
	request.Operator = cmp.Or(r.Caller(), request.Operator, "anonymous")
	return &request, nil
}

// actUnseen acts for a caller who may not read the streams. Even a count or a position would tell of them.
func (o *Routes) actUnseen(r *web.Request, verb Verb, request *Request) error {
	if request.Preview {
		return o.forbidden()
	}
	_, err := pages(&request.Filter, func() (Page, error) {
		result, err := o.act(r.Context(), verb, request)
		return result.Page, err
	})
	if problem, ok := errors.AsType[*web.Problem](err); ok && problem.Status == http.StatusNotFound || isLoading(err) {
		return err
	} else if err != nil && verb == Move && request.To.IsZero() {
		return web.NewProblem(http.StatusServiceUnavailable,
			"the move has not finished, and repeating it would postpone some timers twice; give a time instead")
	} else if err != nil {
		return web.NewProblem(http.StatusServiceUnavailable, "the action has not finished; repeat it").WithRetryAfter(1)
	}
	return r.JSON(http.StatusOK, Result{Items: []Item{}, Hidden: true})
}

// act applies an action to one page.
func (o *Routes) act(ctx context.Context, verb Verb, request *Request) (result Result, err error) {
	var names []Name
	if result.Page, names, err = o.list(ctx, verb.Kind(), request.Filter, true); err != nil {
		return result, err
	}
	ctx, cancel := context.WithTimeout(ctx, actTimeout)
	defer cancel()
	var deciding sync.WaitGroup
	slots, failed, now := make(chan struct{}, maxDeciding), make([]bool, len(result.Items)), o.Now()
	// The calls that wait for an earlier one go first. Otherwise they would be sent as soon as that one is given up.
	for _, isBehind := range []bool{true, false} {
		for i := range result.Items {
			it := &result.Items[i]
			if isBehind != (it.WaitsFor == earlierCall) {
				continue
			}
			it.Skipped = cmp.Or(it.Skipped, request.obstacle(verb, it, now))
			if it.Skipped == "" && request.Preview && verb == Move {
				it.MovedTo = request.target(it, now)
			}
			if it.Skipped != "" || request.Preview {
				continue
			}
			// A step that is abandoned may still be decided on, so it shares nothing that changes.
			name := names[slices.IndexFunc(names, func(n Name) bool { return n.Effect == it.Effect() })]
			step := &Step{verb: verb, request: new(*request), name: name, item: new(*it)}
			slots <- struct{}{}
			deciding.Go(func() {
				defer func() { <-slots }()
				it.Skipped, failed[i] = o.decide(ctx, step)
				if it.Skipped == "" {
					it.MovedTo = step.movedTo
				}
			})
		}
		deciding.Wait()
	}
	for i := range result.Items {
		if failed[i] {
			result.Failed++
		} else if result.Items[i].Skipped == "" {
			result.Changed++
		}
	}
	return result, nil
}

func (o *Routes) decide(ctx context.Context, step *Step) (skipped string, failed bool) {
	if ctx.Err() != nil {
		return "the request has run out of time before its turn", true
	}
	switch wrote, err := o.Service.Decide(ctx, step); {
	case err != nil && ctx.Err() != nil:
		return "the log has not responded in time, so the outcome is unknown", true
	case err != nil:
		return err.Error(), true
	case wrote:
		return "", false
	}
	return cmp.Or(step.skipped, "it has ended"), false
}
