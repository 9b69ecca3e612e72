package clients

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// compatibilityPage says what clients can do. A complete run of `make clients` writes it.
const compatibilityPage = "../../docs/reference/compatibility.md"

// basics is what every client is tested with.
const basics = "every codec, a group that leaves and returns, admin requests"

// A verdict says whether a client can use a feature.
type verdict struct{ client, feature, result string }

var (
	verdictsMu sync.Mutex // guards verdicts
	verdicts   []verdict
)

// covers notes that a test shows whether a client can use a feature. The test's end is the verdict.
func covers(t *testing.T, client, feature string) {
	t.Helper()
	t.Cleanup(func() {
		result := "works"
		switch {
		case t.Failed():
			result = "**fails**"
		case t.Skipped():
			result = "not tested"
		}
		verdictsMu.Lock()
		defer verdictsMu.Unlock()
		verdicts = append(verdicts, verdict{client, feature, result})
	})
}

// writeCompatibility writes the page.
func writeCompatibility() error {
	slices.SortFunc(verdicts, func(a, b verdict) int {
		return cmp.Or(cmp.Compare(a.client, b.client), cmp.Compare(a.feature, b.feature))
	})
	page := &strings.Builder{}
	page.WriteString(`# Compatibility

This page shows which features of Kafka's clients and tools work with Stela. ` + "`make clients`" + ` tests
them against three-node clusters and generates the page.

| client | feature | result |
|---|---|---|
`)
	for _, v := range verdicts {
		fmt.Fprintf(page, "| %s | %s | %s |\n", v.client, v.feature, v.result)
	}
	fmt.Fprintf(page, `
## Wrong requests

Stela responds to a request with one invalid field with the same error code as Kafka %s, apart from
these exceptions. The first column is a regular expression for the API, the field and its defect.

| request | Kafka | Stela | why |
|---|---|---|---|
`, newestKafka)
	for _, d := range differences {
		fmt.Fprintf(page, "| %s | %s | %s | %s |\n", cell(d.request), cell(d.kafka), cell(d.stela), d.reason)
	}
	page.WriteString(`
[The Kafka reference](kafka.md#served-apis) lists the APIs with their versions, the
[missing features](kafka.md#what-is-missing), and the
[differences in behaviour](kafka.md#differences-in-behaviour).
`)
	return os.WriteFile(compatibilityPage, []byte(page.String()), 0o644)
}

// cell returns a regular expression as a table's cell.
func cell(pattern string) string {
	if pattern == ".*" {
		return "any"
	}
	return "`" + strings.ReplaceAll(pattern, "|", `\|`) + "`"
}
