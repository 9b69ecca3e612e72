package httpapi

import (
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/httpserver"
)

// prefersToPage reports whether an Accept header (RFC 9110) prefers another form of a read to the usual page
// of JSON. Generated clients list all forms but can parse only the page, so the page wins a tie. A wildcard
// does not, because it is less specific.
func prefersToPage(accept string, isOther func(media string) bool) bool {
	var other, page, wildcard float64
	namesPage := false
	for accepted := range strings.SplitSeq(strings.ToLower(accept), ",") {
		media, parameters, _ := strings.Cut(accepted, ";")
		switch media, weight := strings.TrimSpace(media), weightOf(parameters); {
		case isOther(media):
			other = max(other, weight)
		case media == contentJSON || media == contentBatch:
			page, namesPage = max(page, weight), true
		case media == "*/*" || media == "application/*":
			wildcard = max(wildcard, weight)
		}
	}
	return other > page && (namesPage || other >= wildcard)
}

// weightOf returns the parameter q of a media range, or 1 if it has no valid one.
func weightOf(parameters string) float64 {
	for parameter := range strings.SplitSeq(parameters, ";") {
		if text, ok := strings.CutPrefix(strings.TrimSpace(parameter), "q="); ok {
			if weight, err := strconv.ParseFloat(text, 64); err == nil && weight >= 0 && weight <= 1 {
				return weight
			}
		}
	}
	return 1
}

// prefers reports whether a request has a preference (RFC 7240).
func prefers(r *httpserver.Request, wanted string) bool {
	for preference := range strings.SplitSeq(r.Header("Prefer"), ",") {
		if strings.EqualFold(strings.TrimSpace(preference), wanted) {
			return true
		}
	}
	return false
}
