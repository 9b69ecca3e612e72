package testshop

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/tests/testcluster"
)

// maxFindings bounds the findings in the message of a failed test.
const maxFindings = 20

// Audit runs 'shop audit' of this tree with flags that name the log, and fails the test on a
// violation. Orders may be in flight for any time. It retries while the log or the ledger cannot
// be read.
func Audit(t testing.TB, flags ...string) (report audit.Report) {
	t.Helper()
	args := append([]string{"audit", "--orders", "-o", "json", "--stuck-after", "876000h"}, flags...)
	testcluster.Eventually(t, "shop audit", func(context.Context) error {
		// An audit of a large log on a busy machine may outlast the usual time of an attempt.
		ctx, cancel := context.WithTimeout(t.Context(), testcluster.Timeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, testprogram.Path("shop"), args...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if json.Unmarshal(out, &report) != nil {
			return fmt.Errorf("%w: %s", err, &stderr)
		}
		if err != nil || !report.Passed {
			t.Fatalf("%v: %s%+v", err, &stderr, first(report.Violations))
		}
		return nil
	})
	return report
}

// AwaitEnd audits the shop until no order is in flight. It then checks that the audit found
// exactly the accepted orders, each with an outcome that its customer expects.
func (c *Customers) AwaitEnd(t testing.TB, flags ...string) audit.Report {
	t.Helper()
	report, moved := Audit(t, flags...), time.Now()
	for {
		before := report
		report = Audit(t, flags...)
		// Only a log that stands still has all its events checked.
		if report.Offsets != before.Offsets {
			moved = time.Now()
		} else if before.Outcomes[audit.InFlight] == 0 {
			break
		}
		if time.Since(moved) > testcluster.Timeout {
			t.Fatalf("%d orders are stuck: %+v", len(report.InFlight), first(report.InFlight))
		}
		if len(report.InFlight) > 0 {
			<-time.After(time.Second) // Constant audits would take the processors from the shop.
		}
	}
	for id, outcomes := range c.accepted {
		if !slices.Contains(outcomes, report.Orders[id]) {
			t.Fatalf("%s was accepted and has the outcome %q, want one of %v", id, report.Orders[id], outcomes)
		}
	}
	if len(report.Orders) != len(c.accepted) {
		t.Fatalf("the audit has %d orders, but %d were accepted", len(report.Orders), len(c.accepted))
	}
	return report
}

func first(findings []audit.Finding) []audit.Finding {
	return findings[:min(len(findings), maxFindings)]
}
