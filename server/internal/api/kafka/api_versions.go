package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// ApiVersions (key 18), versions 0 to 4.
//
// Behaviour: returns the keys and versions of apiTable, without those that need a feature which some nodes of the cluster may
// not have yet, and Kafka's names for such features, which some clients look at. A node that has just started waits until it knows what the
// cluster has: clients remember the first response, and give up on features that it lacks. The response header has no tagged fields in any
// version. A request of any other version gets UNSUPPORTED_VERSION in the format of version 0, with the supported versions of ApiVersions
// itself (KIP-511).
//
// Versions: 3 is flexible and has the name and version of the client's software, which are checked for
// invalid characters.

func apiVersions(r *request, in *kmsg.ApiVersionsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ApiVersionsResponse)
	if in.Version >= 3 && (!isSoftwareName(in.ClientSoftwareName) || !isSoftwareName(in.ClientSoftwareVersion)) {
		out.ErrorCode = r.code(errSoftwareName)
		return out
	}
	r.connection.referral.identify(in.ClientSoftwareName)
	if r.connection.server.config.Supports == nil { // the broker's metadata decides
		r.awaitMetadata()
	}
	out.ApiKeys = make([]kmsg.ApiVersionsResponseApiKey, 0, len(r.connection.server.apis))
	for i := range r.connection.server.apis {
		if a := &r.connection.server.apis[i]; r.connection.server.supports(a.feature) {
			key := apiRange(a)
			if a.olderMax != 0 && !r.connection.server.supports(meta.Kafka42Versions) { // kafka-python applies one node's response to all.
				key.MaxVersion = a.olderMax
			}
			out.ApiKeys = append(out.ApiKeys, key)
		}
	}
	for _, f := range kafkaFeatures {
		supported := kmsg.NewApiVersionsResponseSupportedFeature()
		supported.Name, supported.MinVersion, supported.MaxVersion = f.name, 1, f.version // old Java clients fail on a minimum of 0
		out.SupportedFeatures = append(out.SupportedFeatures, supported)
		if r.connection.server.supports(f.feature) {
			finalized := kmsg.NewApiVersionsResponseFinalizedFeature()
			finalized.Name, finalized.MinVersionLevel, finalized.MaxVersionLevel = f.name, f.version, f.version
			out.FinalizedFeatures = append(out.FinalizedFeatures, finalized)
		}
	}
	out.FinalizedFeaturesEpoch = int64(len(out.FinalizedFeatures)) // grows with every change: no feature is ever taken back
	return out
}

// kafkaFeatures are the features that clients ask for by name, with the version that is served once the cluster has the feature.
var kafkaFeatures = []struct {
	name    string
	version int16
	feature meta.Feature
}{
	{name: "group.version", version: 1, feature: meta.ConsumerProtocol},
	{name: "share.version", version: 2, feature: meta.Queues},
	{name: record.PlacementFeature, version: 1, feature: meta.PlacedBatches},
	{name: "transaction.version", version: 2, feature: meta.Transactions},
}

func apiRange(a *api) kmsg.ApiVersionsResponseApiKey {
	key := kmsg.NewApiVersionsResponseApiKey()
	key.ApiKey, key.MinVersion, key.MaxVersion = a.key, a.min, a.max
	return key
}

// unsupportedAPIVersions is the response to a version that is not served.
func unsupportedAPIVersions(a *api) kmsg.Response {
	out := kmsg.NewPtrApiVersionsResponse()
	out.SetVersion(0)
	out.ErrorCode = kerr.UnsupportedVersion.Code
	out.ApiKeys = []kmsg.ApiVersionsResponseApiKey{apiRange(a)}
	return out
}

// isSoftwareName reports whether s consists of letters and digits, with '-' and '.' only between them.
func isSoftwareName(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case (c == '-' || c == '.') && i > 0 && i < len(s)-1:
		default:
			return false
		}
	}
	return s != ""
}
