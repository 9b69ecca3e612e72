package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A node of an older release could not apply the commands of queues, so clients must not learn of them.
func TestShareGroupsAreOfferedFromLevel5(t *testing.T) {
	for level := range meta.Feature(meta.NewestLevel + 1) {
		supports := func(f meta.Feature) bool { return f <= level }
		s := &Server{config: Config{Supports: supports}, supports: supports, apis: apiTable}
		in := &kmsg.ApiVersionsRequest{Version: 4, ClientSoftwareName: "test", ClientSoftwareVersion: "1"}
		out := apiVersions(&request{connection: &connection{server: s}}, in).(*kmsg.ApiVersionsResponse)
		want := level >= 5
		for _, key := range []int16{76, 77, 78, 79, 90, 91, 92} {
			if offered := slices.ContainsFunc(out.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key }); offered != want {
				t.Errorf("level %d: key %d is offered: %t", level, key, offered)
			}
		}
		finalized := slices.ContainsFunc(out.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
			return f.Name == "share.version" && f.MaxVersionLevel == 2
		})
		if finalized != want {
			t.Errorf("level %d: finalized features %+v", level, out.FinalizedFeatures)
		}
	}
}
