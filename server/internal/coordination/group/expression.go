package group

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// maxExpressionBytes and maxExpressionSteps bound the time that a regular expression takes for one name.
const (
	maxExpressionBytes = 4096
	maxExpressionSteps = 10_000 // of the compiled expression: about one for each character, or more with repetitions
)

// CompileExpression compiles a client's regular expression for whole names, or returns ErrInvalidExpression. Go's syntax is that of RE2, as
// Kafka's.
func CompileExpression(text string) (*regexp.Regexp, error) {
	if len(text) > maxExpressionBytes {
		return nil, fmt.Errorf("%w: longer than %d bytes", ErrInvalidExpression, maxExpressionBytes)
	}
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidExpression, err)
	}
	if program, err := syntax.Compile(parsed.Simplify()); err != nil || len(program.Inst) > maxExpressionSteps {
		return nil, fmt.Errorf("%w: too many repetitions", ErrInvalidExpression)
	}
	compiled, err := regexp.Compile(`\A(?:` + text + `)\z`)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidExpression, err)
	}
	return compiled, nil
}
