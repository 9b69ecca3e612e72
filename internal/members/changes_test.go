package members

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
)

func example() *Registry {
	return &Registry{Revision: 7, Nodes: []Node{{1, "a:1", Active}, {2, "", Removed}, {3, "c:1", Leaving}, {5, "e:1", Draining}}}
}

func TestAdmit(t *testing.T) {
	for _, test := range []struct {
		name       string
		applicant  Applicant
		hasItsData bool
		state      State
		refusal    string
	}{
		{"new", Applicant{Node: 4, Address: "d:1"}, false, Joining, ""},
		{"back with an empty directory", Applicant{Node: 5, Address: "e:1"}, false, Draining, ""},
		{"moved", Applicant{Node: 1, Address: "z:1"}, true, Active, ""},
		{"restarted while it leaves", Applicant{Node: 3, Address: "c:1"}, true, Leaving, ""},
		{"number in use", Applicant{Node: 1, Address: "z:1"}, false, Active, "pass --node 6"},
		{"number of a removed node", Applicant{Node: 2, Address: "b:1"}, true, Removed, "pass --node 6"},
		{"emptied while it leaves", Applicant{Node: 3, Address: "c:1"}, false, Leaving, "was removed"},
		{"address in use", Applicant{Node: 4, Address: "a:1"}, false, "", "node 1 has the address"},
		{"unreachable for the others", Applicant{Node: 4, Address: "127.0.0.1:1"}, false, "", "could not reach each other"},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := example()
			err := r.Admit(test.applicant, test.hasItsData)
			if errors.Is(err, ErrRefused) != (test.refusal != "") || !strings.Contains(fmt.Sprint(err), test.refusal) {
				t.Errorf("error %v, want %q", err, test.refusal)
			}
			got := r.Find(test.applicant.Node)
			if got.State != test.state || err == nil && got.Address != test.applicant.Address || err != nil && !r.Equal(example()) {
				t.Errorf("the nodes are %v", r.Nodes)
			}
		})
	}
}

func TestRemovedNodesDoNotCountTowardsTheLimit(t *testing.T) {
	r := &Registry{}
	admit := func(node int32) error { return r.Admit(Applicant{Node: node, Address: fmt.Sprint("a:", node)}, false) }
	for node := range int32(MaxNodes) {
		if err := admit(node + 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := admit(MaxNodes + 1); !errors.Is(err, ErrRefused) {
		t.Errorf("beyond the limit: %v", err)
	}
	r.SetState(1, Removed)
	if err := admit(MaxNodes + 1); err != nil {
		t.Errorf("after a removal: %v", err)
	}
}

func TestConfiguredAddressesWinExceptForRemovedNodes(t *testing.T) {
	got := example().Addresses(map[int32]string{1: "new:1", 2: "b:1", 4: "d:1"})
	if want := (map[int32]string{1: "new:1", 3: "c:1", 4: "d:1", 5: "e:1"}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
