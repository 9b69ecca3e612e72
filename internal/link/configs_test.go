package link

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestChanges(t *testing.T) {
	source := configs{
		"retention.ms": {"-1", false}, "segment.ms": {"5", true}, "flush.ms": {"5", false}, "min.insync.replicas": {"3", true},
		"vendor.set": {"1", true}, "vendor.default": {"1", false}, "remote.storage.enable": {"false", false},
	}
	copied := configs{
		"retention.ms": {"7", false}, "segment.ms": {"5", false}, "flush.ms": {"5", false}, "min.insync.replicas": {"1", false},
		"remote.storage.enable": {"true", true},
	}
	omitted := omissions{}
	if got := changes(source, copied, 3, omitted); !maps.Equal(got, settings{"retention.ms": "-1", "segment.ms": "5"}) {
		t.Errorf("the changes are %v", got)
	}
	if !slices.Equal(slices.Sorted(maps.Keys(omitted)), []string{"min.insync.replicas=3", "vendor.set=1"}) {
		t.Errorf("the omissions are %v", omitted)
	}
}

func TestApplyAccepted(t *testing.T) {
	var applied settings
	apply := func(set settings) error {
		if set["wrong"]+set["retention.ms"] != "" || set["dependent"] != "" && set["needed"] == "" {
			return withMessage(kerr.InvalidConfig, new("no"))
		}
		applied = maps.Clone(set)
		return nil
	}
	omitted := omissions{}
	check(t, applyAccepted(settings{"dependent": "1", "needed": "1", "wrong": "1"}, omitted, apply))
	if len(applied) != 2 || !maps.Equal(omitted, omissions{"wrong=1": "no"}) {
		t.Errorf("applied %v, and omitted %v", applied, omitted)
	}
	if applyAccepted(settings{"retention.ms": "1"}, omitted, apply) == nil {
		t.Error("the retention was omitted")
	}
}
