package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

// ApiVersions (key 18), versions 0 to 4.
//
// Behaviour: returns the keys and versions of apiTable, and Kafka's names for features, which some clients look at. The response
// header has no tagged fields in any version. A request of any other version gets UNSUPPORTED_VERSION in the format of version 0,
// with the supported versions of ApiVersions itself (KIP-511).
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
	out.ApiKeys = make([]kmsg.ApiVersionsResponseApiKey, 0, len(r.connection.server.apis))
	for i := range r.connection.server.apis {
		out.ApiKeys = append(out.ApiKeys, apiRange(&r.connection.server.apis[i]))
	}
	for _, f := range kafkaFeatures {
		supported := kmsg.NewApiVersionsResponseSupportedFeature()
		supported.Name, supported.MinVersion, supported.MaxVersion = f.name, 1, f.version // old Java clients fail on a minimum of 0
		out.SupportedFeatures = append(out.SupportedFeatures, supported)
		finalized := kmsg.NewApiVersionsResponseFinalizedFeature()
		finalized.Name, finalized.MinVersionLevel, finalized.MaxVersionLevel = f.name, f.version, f.version
		out.FinalizedFeatures = append(out.FinalizedFeatures, finalized)
	}
	out.FinalizedFeaturesEpoch = int64(len(out.FinalizedFeatures)) // grows with every change: no feature is ever taken back
	return out
}

// kafkaFeatures are the features that clients ask for by name, with the version that is served.
var kafkaFeatures = []struct {
	name    string
	version int16
}{
	{name: "group.version", version: 1},
	{name: "share.version", version: 2},
	{name: record.PlacementFeature, version: 1},
	{name: "transaction.version", version: 2},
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
