package cli

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
)

// Report writes an error as one line and returns the exit status.
func Report(w io.Writer, cmd *cobra.Command, err error) int {
	return command.Report(w, cmd, err, func(err error) error {
		if refusal := explainRefusal(cmd, err); refusal != nil {
			return refusal
		}
		return AddNextStep(err)
	})
}

// reportTimeout bounds the report of a fatal error, since standard error may be a file on the disk that hangs.
const reportTimeout = 500 * time.Millisecond

// ExitAfterReport reports a fatal error and ends the process without shutting down, at the latest after reportTimeout.
func ExitAfterReport(w io.Writer, err error, exit func(int)) {
	timer := time.AfterFunc(reportTimeout, func() { exit(command.FailureStatus(err)) })
	status := Report(w, nil, err)
	timer.Stop()
	exit(status)
}

// AddNextStep adds a next step to errors without one.
func AddNextStep(err error) error {
	switch {
	case errors.Is(err, client.ErrOtherCluster):
		return command.WithHint(err, "name the same cluster with both --brokers and --http")
	case errors.Is(err, syscall.EADDRINUSE):
		return command.WithHint(err, "stop the process that uses the address or choose another one (--kafka, --http, --raft)")
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return command.WithHint(err, "address not found on this machine; use a local one or 0.0.0.0")
	case errors.Is(err, syscall.ECONNREFUSED):
		return command.WithHint(err, "is a node running there? start one with 'stela serve' or name another with --brokers or --http")
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return command.WithHint(err, "list topics with 'stela topic list' or create one with 'stela topic create'")
	case errors.Is(err, kerr.TopicAlreadyExists):
		return command.WithHint(err, "show it with 'stela topic describe'")
	case errors.Is(err, kerr.OffsetOutOfRange):
		return command.WithHint(err, "the records at that offset have been removed; start at the first record with --from-beginning")
	case errors.Is(err, kerr.GroupIDNotFound):
		return command.WithHint(err, "list groups with 'stela group list'")
	case errors.Is(err, kerr.InconsistentGroupProtocol):
		return command.WithHint(err, "choose another group, or use 'stela queue receive' if this one is a queue")
	case errors.Is(err, kerr.NonEmptyGroup):
		return command.WithHint(err, "stop its members first; 'stela group describe' lists them")
	case errors.Is(err, os.ErrPermission):
		return command.WithHint(err, "check the owner and permissions of this path")
	case command.IsTimeout(err) && errors.Is(err, command.ErrConnect):
		return command.WithHint(err, "request timed out; check that the node is reachable, and that --brokers has its Kafka port and not its HTTP port")
	case command.IsTimeout(err):
		return command.WithHint(err, "request timed out; check 'stela cluster status'")
	}
	return err
}
