package servicecmd

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	// MaxParkedShown bounds the parked records in one response of the operations API.
	MaxParkedShown = 1000

	rebuildPoll = 50 * time.Millisecond
)

// An instance calls the operations API of a running program, which may be of another release. The types
// below have only those members of that API's JSON that the subcommands use.
type instance struct {
	web       *web.Client
	component string // "" for the whole program
}

type serviceStatus struct {
	Service, State, Detail, Held, Partitions string
	LagEvents, Aside, Parked, PendingCalls   int64
	KeptAcrossBuilds                         string
	LagSeconds                               float64
	Components                               []serviceStatus // of a program with MainAll
}

type parkedReport struct {
	Count   int64
	Held    string
	Records []struct {
		state.RecordPosition
		Key, Type, Reason string
	}
}

type parkedChoice struct {
	Key       string `json:"key,omitempty"`
	Topic     string `json:"topic,omitempty"`
	Partition *int32 `json:"partition,omitempty"`
	Offset    *int64 `json:"offset,omitempty"`
	All       bool   `json:"all,omitempty"`
}

func (c parkedChoice) isEmpty() bool { return c.Key == "" && c.Topic == "" && c.Offset == nil }

type parkedChange struct{ Changed, Left int64 }

type rebuildReport struct {
	State, Error    string
	Events          int64
	FirstDifference *state.Difference
}

func (i instance) do(ctx context.Context, call web.Call, query url.Values) error {
	if i.component != "" {
		query.Set("component", i.component)
	}
	if len(query) > 0 {
		call.Path += "?" + query.Encode()
	}
	_, err := i.web.Do(ctx, call)
	return err
}

func (i instance) get(ctx context.Context, path string, into any) error {
	return i.do(ctx, web.Call{Path: path, Into: into}, url.Values{})
}

func (i instance) post(ctx context.Context, path string, body, into any) error {
	return i.do(ctx, web.Call{Method: http.MethodPost, Path: path, Body: body, Into: into}, url.Values{})
}

func (i instance) parked(ctx context.Context, limit int) (report parkedReport, err error) {
	err = i.do(ctx, web.Call{Path: "/ops/parked", Into: &report}, url.Values{"limit": {strconv.Itoa(limit)}})
	return report, err
}

// rebuild starts a rebuild and waits for its end.
func (i instance) rebuild(ctx context.Context, install bool) (report rebuildReport, err error) {
	options := map[string]string{"switch": "manual"}
	if install {
		options["switch"] = "when-equal"
	}
	err = i.post(ctx, "/ops/rebuild", options, nil)
	for report.State = "running"; err == nil && report.State == "running"; {
		select {
		case <-ctx.Done():
			return report, context.Cause(ctx)
		case <-time.After(rebuildPoll):
		}
		report = rebuildReport{}
		err = i.get(ctx, "/ops/rebuild", &report)
	}
	return report, err
}
