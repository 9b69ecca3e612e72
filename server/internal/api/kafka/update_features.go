package kafka

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// UpdateFeatures (key 57), versions 0 to 2.
//
// Behaviour: changes nothing, because the cluster turns each feature on as soon as all nodes know
// it. A request for the levels that the features already have succeeds. Any other request fails as
// a whole with INVALID_UPDATE_VERSION.
//
// Versions: 1 adds validate_only and the type of upgrade; 2 has no result for each feature.

var errFeatureUpdate = errors.New("features are turned on automatically once all nodes know them, and cannot be changed")

func updateFeatures(r *request, in *kmsg.UpdateFeaturesRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	for i := range in.FeatureUpdates {
		update := &in.FeatureUpdates[i]
		if err := checkFeatureUpdate(update, in.Version); err != nil {
			out.ErrorCode, out.ErrorMessage, out.Results = r.code(err), errorMessage(err), nil
			return out
		}
		result := kmsg.NewUpdateFeaturesResponseResult()
		result.Feature = update.Feature
		out.Results = append(out.Results, result)
	}
	return out
}

func checkFeatureUpdate(update *kmsg.UpdateFeaturesRequestFeatureUpdate, version int16) error {
	const upgrade, unsafeDowngrade = 1, 3
	if version >= 1 && (update.UpgradeType < upgrade || update.UpgradeType > unsafeDowngrade) {
		return fmt.Errorf("%s: unknown upgrade type %d: %w", update.Feature, update.UpgradeType, errFeatureUpdate)
	}
	if level := finalizedLevel(update.Feature); update.MaxVersionLevel != level {
		return fmt.Errorf("%s stays at level %d: %w", update.Feature, level, errFeatureUpdate)
	}
	return nil
}

// finalizedLevel returns the level that ApiVersions reports for a feature, or 0 if it reports none.
func finalizedLevel(name string) int16 {
	for _, f := range kafkaFeatures {
		if f.name == name {
			return f.version
		}
	}
	return 0
}
