package registry

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/schemas"
)

const (
	defaultLevel = "BACKWARD"
	// maxReasons keeps the message about an incompatible schema readable.
	maxReasons = 20
)

var levels = []string{"NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"}

func isLevel(name string) bool { return slices.Contains(levels, name) }

// incompatibilities returns why the parsed candidate may not follow some versions at a level. It stops at the
// newest version that gives a reason.
func (c *candidate) incompatibilities(level string, earlier []*version) ([]string, error) {
	direction, isTransitive := strings.CutSuffix(level, "_TRANSITIVE")
	if direction == "NONE" {
		return nil, nil
	}
	if !isTransitive {
		earlier = earlier[max(0, len(earlier)-1):]
	}
	for _, v := range slices.Backward(earlier) {
		old, err := c.registry.parse(c.request, c.state, &v.content)
		if isSchemaFault(err) {
			return []string{fmt.Sprintf("version %d cannot be compared, because it is invalid here: %v", v.number, err)}, nil
		} else if err != nil {
			return nil, err
		}
		if reasons := c.compare(direction, old, v.number); len(reasons) > 0 {
			return reasons, nil
		}
	}
	return nil, nil
}

// compare returns why the candidate may not follow one version, in the direction BACKWARD, FORWARD or FULL.
func (c *candidate) compare(direction string, old schemas.Schema, number int32) (reasons []string) {
	if direction != "FORWARD" {
		for _, reason := range c.parsed.CheckReads(old) {
			reasons = append(reasons, fmt.Sprintf("it cannot read data of version %d: %s", number, reason))
		}
	}
	if direction != "BACKWARD" {
		for _, reason := range old.CheckReads(c.parsed) {
			reasons = append(reasons, fmt.Sprintf("version %d cannot read its data: %s", number, reason))
		}
	}
	if more := len(reasons) - maxReasons; more > 0 {
		reasons = append(reasons[:maxReasons], fmt.Sprintf("and %d more", more))
	}
	return reasons
}

type verdict struct {
	IsCompatible bool     `json:"is_compatible"`
	Messages     []string `json:"messages,omitzero"`
}

// testCompatibility compares a schema with one version, or with those that a registration would compare it with.
func (r *Registry) testCompatibility(q *Request) (any, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	body, err := q.submission(false)
	if err != nil {
		return nil, err
	}
	earlier := live(s.versions(q.subject()))
	if q.Variable("version") != "" {
		v, err := q.versionOf(s)
		e, _ := errors.AsType[*Error](err)
		switch number, _ := q.version(); {
		case err == nil:
			earlier = []*version{v}
		case e.Code != codeNoSubject || number != latest: // Any schema may be a subject's first.
			return nil, err
		}
	}
	c := r.candidate(q, s, body)
	if err := c.parse(); err != nil {
		return nil, err
	}
	if err := c.checkFlaw(last(earlier)); err != nil {
		return nil, err
	}
	reasons, err := c.incompatibilities(s.level(q.subject()), earlier)
	result := verdict{IsCompatible: len(reasons) == 0}
	if q.flag("verbose") {
		result.Messages = append([]string{}, reasons...)
	}
	return result, err
}
