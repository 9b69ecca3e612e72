package httpapi

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

const (
	// maxListedVersions bounds the versions in the conditions of an append, since each may take an attempt.
	maxListedVersions = 100
	// repeatWindow is how far back an append that names no version looks for its own events.
	repeatWindow = 32
	// expectNever is a version that no stream reaches. An append that expects it stores nothing, and
	// its conflict reports the stream's version.
	expectNever broker.Expected = math.MaxInt64 - 1
)

// errNotModified means that the client already has the stream's current version.
var errNotModified = errors.New("not modified")

// A tagList is the value of If-Match or If-None-Match.
type tagList struct {
	given    bool
	star     bool
	tags     []entityTag // Those of other topics are left out, since they match nothing.
	versions []int64     // of the tags that are not lost, ascending; set by resolveTags
}

// An entityTag names a version of a stream.
type entityTag struct {
	version int64
	history history.ID
	plain   bool // The client wrote only the version, so the tag does not tell its history.
}

// parseTags parses all lines of a header with entity tags. A tag may be a version without a topic.
// Weak tags count only in a weak comparison. With an error, the list has the tags before the fault.
func parseTags(header *fasthttp.RequestHeader, name string, topic record.TopicID, weakComparison bool) (list tagList, err error) {
	for _, line := range header.PeekAll(name) {
		list.given = true
		rest := strings.Trim(string(line), ", \t")
		if rest == "*" {
			list.star = true
			continue
		}
		for ; rest != ""; rest = strings.TrimLeft(rest, ", \t") {
			quoted, weak := strings.CutPrefix(rest, "W/")
			inside, opened := strings.CutPrefix(quoted, `"`)
			tag, after, closed := strings.Cut(inside, `"`)
			if rest = strings.TrimLeft(after, " \t"); !opened || !closed || rest != "" && rest[0] != ',' {
				return list, fmt.Errorf(`%s %q: wanted *, or entity tags or versions in quotes, such as "3"`, name, truncate(string(line)))
			}
			unmarked, id := history.Cut(tag)
			number := strings.TrimSuffix(unmarked, "-"+hex.EncodeToString(topic[:]))
			if version, err := parseVersion(number); err == nil && strconv.FormatInt(version, 10) == number && (weakComparison || !weak) {
				list.tags = append(list.tags, entityTag{version, id, number == tag})
			}
		}
	}
	return list, nil
}

// matches reports whether the list names a version. A stream without events has no tag.
func (l *tagList) matches(version int64) bool {
	return version >= 0 && (l.star || slices.Contains(l.versions, version))
}

// checkConditions evaluates If-Match and If-None-Match of a read (RFC 9110, 13.2.2). They do not
// apply to a stream without events, whose response is 404 in any case (13.2.1).
func (h *streamHandler) checkConditions(r *httpserver.Request, topic record.TopicID, version int64) error {
	header := &r.HTTP.Request.Header
	// What is not an entity tag matches nothing, which is a safe result for a read.
	match, _ := parseTags(header, "If-Match", topic, false)
	noneMatch, _ := parseTags(header, "If-None-Match", topic, true)
	switch err := h.resolveTags(r, &match, &noneMatch); {
	case err != nil:
		return err
	case version >= 0 && match.given && !match.matches(version):
		return newProblem(fasthttp.StatusPreconditionFailed, "version-conflict", "the stream is not at this version",
			"if-match does not list the stream's entity tag; the stream is at version %d", version)
	case noneMatch.matches(version):
		return errNotModified
	}
	return nil
}

// appendConditions say which versions a stream may have for an append.
//
// The store checks one expected version, so a list of tags becomes a series of attempts. Each is
// atomic and expects only versions that the conditions allow.
type appendConditions struct {
	topic            record.TopicID
	expected         broker.Expected // of Expected-Version
	match, noneMatch tagList
}

// parseAppendConditions parses Expected-Version, or instead If-Match and If-None-Match.
func parseAppendConditions(header *fasthttp.RequestHeader, topic record.TopicID) (c appendConditions, err error) {
	c.topic, c.expected = topic, broker.ExpectAny
	if c.match, err = parseTags(header, "If-Match", topic, false); err != nil {
		return c, err
	}
	if c.noneMatch, err = parseTags(header, "If-None-Match", topic, true); err != nil {
		return c, err
	}
	switch values, listed := header.PeekAll("Expected-Version"), len(c.match.tags)+len(c.noneMatch.tags); {
	case len(values) > 1 || len(values) == 1 && c.hasTags():
		err = errors.New("expected-version may be given only once, and not together with If-Match or If-None-Match")
	case len(values) == 1:
		c.expected, err = parseExpected(string(values[0]))
	case listed > maxListedVersions:
		err = fmt.Errorf("if-match and if-none-match list %d versions, limit %d", listed, maxListedVersions)
	case c.noneMatch.given && strings.Trim(string(header.Peek("If-None-Match")), ", \t") == "":
		// It usually comes from an unset variable, and must not make the append unconditional.
		err = errors.New("if-none-match is empty: wanted * or entity tags")
	}
	return c, err
}

func parseExpected(value string) (broker.Expected, error) {
	switch value = strings.TrimSpace(value); value {
	case "any":
		return broker.ExpectAny, nil
	case "none":
		return broker.ExpectNone, nil
	case "exists":
		return broker.ExpectExists, nil
	}
	version, err := parseVersion(value)
	if err != nil {
		return 0, fmt.Errorf("Expected-Version %q: wanted any, none, exists or a version from 0", truncate(value))
	}
	return broker.Expected(version), nil
}

// hasTags reports whether the conditions are those of HTTP, whose status for a conflict is 412.
func (c *appendConditions) hasTags() bool { return c.match.given || c.noneMatch.given }

// allow reports whether a stream with this version meets the conditions.
func (c *appendConditions) allow(version int64) bool {
	if c.hasTags() {
		return (!c.match.given || c.match.matches(version)) && !c.noneMatch.matches(version)
	}
	return c.expected == broker.ExpectAny || int64(c.expected) == version || c.expected == broker.ExpectExists && version >= 0
}

// attempt calls write with expected versions until one succeeds or the conditions cannot be met.
func (c *appendConditions) attempt(write func(broker.Expected) error) error {
	for expected := c.first(); ; {
		err := write(expected)
		conflict, again := errors.AsType[*broker.ConflictError](err)
		if again {
			expected, again = c.next(expected, conflict.Actual)
		}
		if !again {
			return err
		}
	}
}

// first returns the expected version of the first attempt.
func (c *appendConditions) first() broker.Expected {
	switch {
	case c.match.given && !c.match.star:
		if i := slices.IndexFunc(c.match.versions, c.allow); i >= 0 {
			return broker.Expected(c.match.versions[i])
		}
		return expectNever
	case c.noneMatch.star && !c.match.given:
		return broker.ExpectNone
	case c.noneMatch.star || len(c.noneMatch.versions) > 0:
		return expectNever
	case c.match.star:
		return broker.ExpectExists
	}
	return c.expected
}

// next returns the expected version of the attempt after a conflict, or false if the conflict is final.
// Versions that the stream has passed are tried too, because the store recognizes a repeated append
// only at the version where it succeeded.
func (c *appendConditions) next(tried broker.Expected, actual int64) (broker.Expected, bool) {
	if c.match.given && !c.match.star {
		for _, version := range c.match.versions {
			if version > int64(tried) && version <= actual && c.allow(version) {
				return broker.Expected(version), true
			}
		}
		return 0, false
	}
	excluded := c.noneMatch.versions
	if len(excluded) == 0 || !c.allow(actual) || tried == broker.ExpectExists {
		return 0, false
	}
	if actual > excluded[len(excluded)-1] { // Versions only grow, so the conditions hold from now on.
		return broker.ExpectExists, true
	}
	from := int64(tried) + 1
	if tried == expectNever {
		from = max(actual-repeatWindow, -1)
	}
	for version := from; version <= actual; version++ {
		if c.allow(version) {
			return broker.Expected(version), true
		}
	}
	return 0, false
}

// resolveTags adds the versions of those entity tags to their lists that the present history shares.
// If-Match fails with the cause if all its tags are lost.
func (h *streamHandler) resolveTags(r *httpserver.Request, match, noneMatch *tagList) error {
	if listed := len(match.tags) + len(noneMatch.tags); listed > maxListedVersions && len(h.history.lineage()) > 0 {
		return badRequest("if-match and if-none-match list %d versions, limit %d", listed, maxListedVersions)
	}
	for _, list := range []*tagList{match, noneMatch} {
		var lost error
		for _, tag := range list.tags {
			if tag.plain {
				tag.history = h.history.of(r)
			}
			switch err := h.history.checkVersion(r, tag.history, r.Variable("stream"), tag.version); {
			case errors.Is(err, history.ErrLost):
				lost = err
			case err != nil:
				return err
			default:
				list.versions = append(list.versions, tag.version)
			}
		}
		slices.Sort(list.versions)
		if list.versions = slices.Compact(list.versions); list == match && lost != nil && len(list.versions) == 0 && !list.star {
			p := toProblem(lost)
			p.Status = fasthttp.StatusPreconditionFailed
			return p
		}
	}
	return nil
}

// conditionsOf returns the conditions of a request that changes a stream.
func (h *streamHandler) conditionsOf(r *httpserver.Request) (appendConditions, error) {
	c, err := parseAppendConditions(&r.HTTP.Request.Header, h.store.topicID(r.Variable("topic")))
	if err != nil {
		return c, badRequest("%v", err)
	}
	if c.hasTags() {
		err = h.resolveTags(r, &c.match, &c.noneMatch)
	} else {
		err = h.history.checkVersion(r, h.history.of(r), r.Variable("stream"), int64(c.expected))
	}
	return c, err
}

// rejectConditions keeps a route that cannot check a stream's version from ignoring it.
func rejectConditions(r *httpserver.Request, advice string) error {
	for _, name := range []string{"Expected-Version", "If-Match", "If-None-Match"} {
		if len(r.HTTP.Request.Header.PeekAll(name)) > 0 {
			return badRequest("the header %s names no stream; %s", name, advice)
		}
	}
	return nil
}
