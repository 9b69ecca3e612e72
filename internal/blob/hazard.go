package blob

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// Hazard describes a setting with which a bucket loses objects or keeps deleted ones forever. It returns ""
// if there is none or the bucket does not tell, and fails only if the bucket is out of reach.
func Hazard(ctx context.Context, s Store) (string, error) {
	b, ok := s.(*bucket)
	if !ok {
		return "", nil
	}
	var rules []lifecycle.Rule
	var knowsRules bool
	var versioning minio.BucketVersioningConfiguration
	err := errors.Join(b.retry(ctx, "", nil, func(client minio.Core) error {
		config, err := client.GetBucketLifecycle(ctx, b.name)
		if err == nil {
			rules = config.Rules
		}
		knowsRules = minio.ToErrorResponse(err).StatusCode != http.StatusForbidden
		return err
	}), b.retry(ctx, "", nil, func(client minio.Core) (err error) {
		versioning, err = client.GetBucketVersioning(ctx, b.name)
		return err
	}))
	if hazard := b.findHazard(rules, knowsRules && versioning.Enabled()); ctx.Err() == nil && !errors.Is(err, ErrGaveUp) {
		return hazard, nil
	}
	return "", errors.Join(ctx.Err(), err)
}

func (b *bucket) findHazard(rules []lifecycle.Rule, keepsVersions bool) string {
	for i := range rules {
		rule, filter := &rules[i], &rules[i].RuleFilter
		prefix := rule.Prefix + filter.Prefix + filter.And.Prefix // A rule has only one of them.
		coversAll := strings.HasPrefix(b.prefix, prefix)
		switch {
		case rule.Status != "Enabled", !filter.Tag.IsEmpty(), len(filter.And.Tags) > 0: // Put sets no tags.
		case !coversAll && !strings.HasPrefix(prefix, b.prefix):
		case !rule.Expiration.IsDaysNull(), !rule.Expiration.IsDateNull(), !rule.AllVersionsExpiration.IsNull():
			return fmt.Sprintf("the lifecycle rule %.100q of bucket %s deletes objects, which loses records; remove the rule", rule.ID, b.name)
		case slices.Contains([]string{"GLACIER", "DEEP_ARCHIVE"}, rule.Transition.StorageClass):
			return fmt.Sprintf("the lifecycle rule %.100q of bucket %s archives objects, which makes records unreadable; remove the rule", rule.ID, b.name)
		case coversAll && !rule.NoncurrentVersionExpiration.IsDaysNull() && rule.NoncurrentVersionExpiration.NewerNoncurrentVersions == 0:
			keepsVersions = false
		}
	}
	if keepsVersions {
		return fmt.Sprintf("bucket %s has versioning, which keeps erased and deleted records; add a lifecycle rule that expires noncurrent versions", b.name)
	}
	return ""
}
