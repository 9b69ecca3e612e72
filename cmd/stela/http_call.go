package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
)

// callNode sends a request without a body to the nodes of --http, until one of them takes it. It returns
// a successful response, whose body the caller closes, or else the first *client.StatusError that another
// node would repeat.
func (g *globalFlags) callNode(ctx context.Context, method, path string) (*http.Response, error) {
	config, err := g.libraryConfig()
	if err != nil {
		return nil, err
	}
	if g.brokersNamed && !g.httpNamed { // The default address may be a node of another cluster.
		return nil, command.Usagef("this command uses the HTTP API; name a node of the cluster with --http")
	}
	web, scheme := config.HTTPClient()
	for _, address := range config.HTTP {
		var request *http.Request
		if request, err = http.NewRequestWithContext(ctx, method, scheme+"://"+address+path, http.NoBody); err != nil {
			return nil, err
		}
		request.Close = true
		var response *http.Response
		if response, err = web.Do(request); err != nil {
			continue
		}
		if response.StatusCode < http.StatusMultipleChoices {
			return response, nil
		}
		if err = errors.Join(readProblem(response), response.Body.Close()); response.StatusCode != http.StatusServiceUnavailable {
			break
		}
	}
	return nil, err
}

// callNodeJSON is callNode for a short request. It decodes the response into result, unless that is nil.
func (g *globalFlags) callNodeJSON(ctx context.Context, method, path string, result any) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	response, err := g.callNode(ctx, method, path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if result == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(result)
}

func readProblem(response *http.Response) error {
	var body struct{ Type, Title, Detail string }
	_ = json.NewDecoder(io.LimitReader(response.Body, maxReasonBytes)).Decode(&body) // The status remains.
	problem := &client.StatusError{Status: response.StatusCode, Kind: strings.TrimPrefix(body.Type, "urn:stela:problem:"), Title: body.Title, Detail: body.Detail}
	switch problem.Kind {
	case "no-route":
		return fmt.Errorf("the node at %s runs an older release; finish the upgrade", response.Request.URL.Host)
	case "change-refused", "unknown-node":
		return errors.New(problem.Detail)
	}
	return problem
}
