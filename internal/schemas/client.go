package schemas

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/stela-db/stela/internal/redact"
)

// These bound one schema together with its references and its list of subjects.
const (
	maxSchemaBytes = 2 << 20
	maxReferences  = 100
)

var (
	errUnknown = errors.New("the schema registry does not have it, or hides it from this login")
	// errUnavailable starts the errors that any other id would get too.
	errUnavailable = errors.New("the schema registry")
)

// A schema is the result of a lookup. It never changes.
type schema struct {
	id       int32
	format   string
	subjects []string
	decode   Decoder
	invalid  error // why decode is nil; it may quote the schema, so the permission rule covers it
	bytes    int   // of the registry's responses
}

type reference struct {
	Name, Subject string
	Version       int
}

type schemaResponse struct {
	Schema, SchemaType string
	References         []reference
}

// A download collects one schema and its references.
type download struct {
	registry *Registry
	requests int
	status   int               // of the last request, or 0 if it has no complete response
	bytes    int               // of the responses for the present schema
	seen     map[reference]int // indexes in sources; -1 while the references of that source are fetched
	sources  []Source
}

func (d *download) fetch(q query) (*schema, error) {
	ctx, cancel := context.WithTimeout(d.registry.ctx, lookupTimeout)
	defer cancel()
	root, err := d.choose(ctx, q)
	if err != nil {
		return nil, err
	}
	d.bytes, d.seen = root.bytes, map[reference]int{}
	s := &schema{id: root.id, format: cmp.Or(root.SchemaType, "AVRO"), subjects: root.subjects}
	if s.format == "JSON" {
		root.References = nil // JSON describes itself.
	}
	if s.invalid = d.add(ctx, reference{Name: fmt.Sprint("schema-", root.id), Subject: root.context}, root.schemaResponse); errors.Is(s.invalid, errUnavailable) {
		return nil, s.invalid
	}
	if s.bytes = d.bytes; s.invalid == nil {
		s.decode, s.invalid = d.registry.config.Compile(s.format, d.sources)
	}
	return s, nil
}

// add appends a schema to the sources, after its references.
func (d *download) add(ctx context.Context, self reference, response schemaResponse) error {
	source := Source{Name: self.Name, Text: response.Schema, Version: self.Version}
	inherited, _ := cutContext(self.Subject)
	for _, to := range response.References {
		if own, _ := cutContext(to.Subject); own == "" {
			to.Subject = inherited + to.Subject
		}
		if i, ok := d.seen[to]; ok {
			if i >= 0 {
				source.References = append(source.References, i)
			}
			continue
		}
		if d.seen[to] = -1; len(d.seen) > maxReferences {
			return fmt.Errorf("it has more than %d references", maxReferences)
		}
		var referenced schemaResponse
		err := d.get(ctx, fmt.Sprintf("/subjects/%s/versions/%d?deleted=true", url.PathEscape(to.Subject), to.Version), &referenced)
		if errors.Is(err, errUnavailable) {
			return err // All users see this error, so it must not name the subject.
		} else if err != nil {
			return fmt.Errorf("reference %q: %w", to.Subject, err)
		}
		if err := d.add(ctx, to, referenced); err != nil {
			return err
		}
		d.seen[to] = len(d.sources) - 1
		source.References = append(source.References, d.seen[to])
	}
	d.sources = append(d.sources, source)
	return nil
}

// Get decodes the response of a registry to one request. It leaves the result alone if the response is 404.
func Get(ctx context.Context, config Config, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	d := download{registry: &Registry{config: config}}
	switch err := d.get(ctx, path, into); {
	case d.status == http.StatusNotFound:
		return nil
	case d.status == http.StatusForbidden:
		return fmt.Errorf("%w denies GET %s; use a login that may read all subjects and settings", errUnavailable, path)
	default:
		return err
	}
}

func (d *download) get(ctx context.Context, path string, into any) error {
	config := d.registry.config
	d.requests, d.status = d.requests+1, 0
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(config.URL, "/")+path, nil)
	if err != nil {
		return unreachable(err)
	}
	request.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if config.Authorization != nil {
		authorization, err := config.Authorization()
		if err != nil {
			return fmt.Errorf("%w needs a login: %w", errUnavailable, err)
		}
		request.Header.Set("Authorization", authorization)
	}
	// A transport follows no redirects, so the login goes only to the configured address.
	response, err := config.Transport.RoundTrip(request)
	secrets := redact.InHeader(request.Header.Get("Authorization"))
	if err != nil {
		return unreachable(redact.Error(err, secrets...))
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, int64(maxSchemaBytes-d.bytes+1)))
	if err != nil {
		return unreachable(redact.Error(err, secrets...))
	}
	d.bytes, d.status = d.bytes+len(body), response.StatusCode
	switch status := d.status; {
	case status == http.StatusNotFound, status == http.StatusForbidden:
		return errUnknown
	case status == http.StatusUnauthorized:
		return fmt.Errorf("%w rejects the login; check --schema-registry-user and its password, or the token", errUnavailable)
	case status != http.StatusOK:
		return fmt.Errorf("%w responds with status %d; check --schema-registry and the registry's log", errUnavailable, status)
	case d.bytes > maxSchemaBytes:
		return fmt.Errorf("it is larger than %d MiB", maxSchemaBytes>>20)
	case json.Unmarshal(body, into) != nil:
		return fmt.Errorf("%w does not respond with a schema; check --schema-registry", errUnavailable)
	}
	return nil
}

func unreachable(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w did not respond within %s", errUnavailable, lookupTimeout)
	}
	return fmt.Errorf("%w cannot be reached: %w", errUnavailable, err)
}
