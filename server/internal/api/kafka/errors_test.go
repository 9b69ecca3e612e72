package kafka

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// declared returns the names of the exported errors of a package.
func declared(t *testing.T, folder string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no files in %s: %v", folder, err)
	}
	var names []string
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for name, object := range file.Scope.Objects {
			if object.Kind == ast.Var && strings.HasPrefix(name, "Err") {
				names = append(names, name)
			}
		}
	}
	return names
}

// Every error of the packages below and of this package has an error code.
func TestEveryErrorHasACode(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "errors.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	mapped := map[string]bool{}
	ast.Inspect(file, func(n ast.Node) bool {
		row, ok := n.(*ast.CompositeLit)
		if !ok || len(row.Elts) != 2 {
			return true
		}
		switch e := row.Elts[0].(type) {
		case *ast.SelectorExpr:
			mapped[fmt.Sprintf("%s.%s", e.X, e.Sel)] = true
		case *ast.Ident:
			mapped[e.Name] = true
		}
		return true
	})
	for _, path := range []string{"internal/apierr", "server/internal/coordination/group", "server/internal/cluster/meta"} {
		folder, names := filepath.Base(path), declared(t, filepath.Join("../../../..", path))
		if len(names) < 5 {
			t.Errorf("%s declares %d errors", folder, len(names))
		}
		for _, name := range names {
			if !mapped[folder+"."+name] {
				t.Errorf("%s.%s has no row", folder, name)
			}
		}
	}
	for name, object := range file.Scope.Objects {
		if object.Kind == ast.Var && strings.HasPrefix(name, "err") && !mapped[name] {
			t.Errorf("%s has no row", name)
		}
	}
}

func TestErrorCode(t *testing.T) {
	for _, c := range []struct {
		err  error
		code *kerr.Error
	}{
		{apierr.ErrNotLeader, kerr.NotLeaderForPartition},
		{fmt.Errorf("partition 3: %w", apierr.ErrOffsetOutOfRange), kerr.OffsetOutOfRange},
		{&broker.ConflictError{Actual: 4}, kerr.InvalidRecord},
		{group.ErrMemberIDRequired, kerr.MemberIDRequired},
		{errors.New("nobody knows"), kerr.UnknownServerError},
		{fmt.Errorf("%w: %w", apierr.ErrNotLeader, apierr.ErrTimedOut), kerr.RequestTimedOut},
	} {
		if got := errorCode(c.err); got != c.code.Code {
			t.Errorf("%v: code %d, wanted %d", c.err, got, c.code.Code)
		}
	}
	for _, c := range []struct {
		err  error
		code *kerr.Error
	}{
		{apierr.ErrTimedOut, kerr.CoordinatorNotAvailable},
		{apierr.ErrNotLeader, kerr.NotCoordinator},
		{apierr.ErrShuttingDown, kerr.NotCoordinator},
		{group.ErrLeadershipLost, kerr.NotCoordinator},
		{group.ErrUnknownMember, kerr.UnknownMemberID},
	} {
		if got := groupErrorCode(c.err); got != c.code.Code {
			t.Errorf("%v: code %d for a member, wanted %d", c.err, got, c.code.Code)
		}
	}
	if errorCode(nil) != 0 || groupErrorCode(nil) != 0 {
		t.Error("nil has a code")
	}
}

// These are the error codes that clients handle for each request, besides those for their own mistakes. On
// any other code, Java's consumers throw an exception and kafkajs stops the consumer. The lists are those of
// Java's client 3.8, without codes that only newer clients handle.
func TestClientsKnowCoordinatorErrors(t *testing.T) {
	const (
		unknownTopic, notLeader, storage                   = 3, 6, 56
		loading, notAvailable, notCoordinator, rebalance   = 14, 15, 16, 27
		fenced, unknownEpoch, outOfRange, corrupt, unknown = 74, 75, 1, 2, -1
	)
	// Errors that concern a node or its leadership, not the request.
	passing := []error{
		apierr.ErrNotLeader, apierr.ErrLeaderNotAvailable, apierr.ErrTimedOut, apierr.ErrNotCoordinator, apierr.ErrCoordinatorLoading,
		apierr.ErrCoordinatorNotAvailable, apierr.ErrNotController, apierr.ErrStorage, apierr.ErrShuttingDown, group.ErrLeadershipLost,
		group.ErrTooManyGroups, // until some group expires or is deleted
		fmt.Errorf("%w: %w", apierr.ErrNotCoordinator, apierr.ErrStorage), fmt.Errorf("the disk: %w", apierr.ErrCoordinatorNotAvailable),
	}
	for _, c := range []struct {
		request string
		code    func(error) int16
		known   []int16
	}{
		{"JoinGroup", groupErrorCode, []int16{loading, notAvailable, notCoordinator, rebalance}},
		{"SyncGroup", syncGroupErrorCode, []int16{notAvailable, notCoordinator, rebalance}},
		{"Heartbeat", heartbeatErrorCode, []int16{0, notAvailable, notCoordinator, rebalance}},
		{"OffsetCommit", offsetCommitErrorCode, []int16{loading, notAvailable, notCoordinator, rebalance}},
		{"OffsetFetch", offsetFetchErrorCode, []int16{loading, notCoordinator}},
	} {
		for _, err := range passing {
			if got := c.code(err); !slices.Contains(c.known, got) {
				t.Errorf("%s: code %d for %q, clients know %v", c.request, got, err, c.known)
			}
		}
	}
	fetched := []int16{unknownTopic, notLeader, storage, fenced, unknownEpoch, outOfRange, corrupt, unknown}
	for _, err := range []error{
		apierr.ErrUnknownTopicOrPartition, apierr.ErrLeaderNotAvailable, apierr.ErrNotLeader, apierr.ErrStorage, apierr.ErrShuttingDown,
		apierr.ErrNotController, apierr.ErrFencedLeaderEpoch, apierr.ErrUnknownLeaderEpoch, apierr.ErrOffsetOutOfRange,
	} {
		if got := partitionErrorCode(err); !slices.Contains(fetched, got) {
			t.Errorf("a partition's leader: code %d for %q, clients know %v", got, err, fetched)
		}
	}
	for _, c := range []struct {
		got, want int16
		what      string
	}{
		{syncGroupErrorCode(apierr.ErrCoordinatorLoading), rebalance, "sync while the coordinator loads"},
		{heartbeatErrorCode(apierr.ErrCoordinatorLoading), 0, "heartbeat while the coordinator loads"},
		{offsetFetchErrorCode(apierr.ErrCoordinatorNotAvailable), notCoordinator, "offsets behind a commit that was lost"},
		{partitionErrorCode(apierr.ErrLeaderNotAvailable), notLeader, "fetch of a topic that is not known yet"},
		{offsetCommitErrorCode(group.ErrGroupTooLarge), 28, "a commit that is too large"},
	} {
		if c.got != c.want {
			t.Errorf("%s: code %d, wanted %d", c.what, c.got, c.want)
		}
	}
}
