package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// kafka-python sends the versions of the first node that it asks to all nodes, including those of an older release.
func TestNewVersionsAreOfferedFromLevel9(t *testing.T) {
	for level, want := range map[meta.Feature]map[int16]int16{8: {2: 9, 27: 1}, 9: {2: 11, 27: 2}} {
		supports := func(f meta.Feature) bool { return f <= level }
		s := &Server{config: Config{Supports: supports}, supports: supports, apis: apiTable}
		out := apiVersions(&request{connection: &connection{server: s}}, &kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse)
		for _, key := range out.ApiKeys {
			if version, listed := want[key.ApiKey]; listed && key.MaxVersion != version {
				t.Errorf("level %d: key %d is offered up to version %d, want %d", level, key.ApiKey, key.MaxVersion, version)
			}
		}
	}
}
