package blob

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// maxVersionDays is how long a bucket may keep what the nodes have deleted. It allows the usual month for undoing mistakes.
const maxVersionDays = 31

// Findings are the result of Inspect. Each text is a clause, or "".
type Findings struct {
	// Hazard describes a setting with which the bucket loses objects, or keeps deleted ones for too long.
	Hazard string
	// LosesObjects says that the hazard deletes or archives current objects.
	LosesObjects bool
	// Unchecked describes a setting that could not be read or interpreted.
	Unchecked string
}

// Inspect checks a bucket's versioning, lifecycle rules and Object Lock. It fails only if the bucket is out of reach.
func Inspect(ctx context.Context, s Store) (Findings, error) {
	b, ok := s.(*bucket)
	if !ok {
		return Findings{}, nil
	}
	lifecycle, rulesErr := b.readSetting(ctx, func(client minio.Core) error {
		_, err := client.GetBucketLifecycle(ctx, b.name)
		return err
	})
	lock, lockErr := b.readSetting(ctx, func(client minio.Core) error {
		_, _, _, _, err := client.GetObjectLockConfig(ctx, b.name)
		return err
	})
	var versioning minio.BucketVersioningConfiguration
	versioningErr := b.retry(ctx, "", nil, func(client minio.Core) (err error) {
		versioning, err = client.GetBucketVersioning(ctx, b.name)
		return unlessUnset(err)
	})
	if err := errors.Join(ctx.Err(), rulesErr, versioningErr); ctx.Err() != nil || errors.Is(err, ErrGaveUp) {
		return Findings{}, err
	}
	// A suspension keeps the versions from before it, and still leaves delete markers.
	hasVersions := versioning.Enabled() || versioning.Suspended()
	found := b.judge(lifecycle.all("Rule"), hasVersions && rulesErr == nil)
	hasLock := lock.text("ObjectLockEnabled") == "Enabled"
	switch {
	case hasLock && len(lock.all("Rule")) > 0 && !found.LosesObjects: // No lifecycle rule expires a locked version.
		found.Hazard = fmt.Sprintf("bucket %s has Object Lock with a default retention, which keeps erased and deleted "+
			"records; remove the default retention, or use another bucket", b.name)
	case rulesErr != nil:
		found.Unchecked = fmt.Sprintf("the lifecycle rules of bucket %s are unchecked, because %s", b.name, whyUnread(rulesErr, "s3:GetLifecycleConfiguration"))
	case versioningErr != nil, !hasVersions && versioning.Status != "" && versioning.Status != "Disabled":
		found.Unchecked = fmt.Sprintf("the versioning of bucket %s is unchecked, because %s", b.name, whyUnread(versioningErr, "s3:GetBucketVersioning"))
	case hasLock: // Object Lock cannot be turned off, and without a default it locks only what an operator selects.
		found.Unchecked = fmt.Sprintf("bucket %s has Object Lock, and the locks on its objects are unchecked", b.name)
	case lockErr != nil && hasVersions: // Object Lock needs versioning.
		found.Unchecked = cmp.Or(found.Unchecked, fmt.Sprintf("the Object Lock of bucket %s is unchecked, because %s",
			b.name, whyUnread(lockErr, "s3:GetBucketObjectLockConfiguration")))
	}
	return found, nil
}

// unlessUnset drops the error with which a store says that it has no such setting.
func unlessUnset(err error) error {
	if status := minio.ToErrorResponse(err).StatusCode; status == http.StatusNotFound || status == http.StatusNotImplemented {
		return nil
	}
	return err
}

// IsBucket reports whether a store is an S3-compatible bucket.
func IsBucket(s Store) bool {
	_, ok := s.(*bucket)
	return ok
}

// IsDenied reports whether a bucket has rejected a request because of its credentials.
func IsDenied(err error) bool {
	response, ok := errors.AsType[minio.ErrorResponse](err)
	return ok && response.StatusCode == http.StatusForbidden
}

func whyUnread(err error, permission string) string {
	if IsDenied(err) {
		return "the credentials lack " + permission
	}
	return "Stela cannot interpret the store's response"
}

// readSetting parses the response to a request itself, because the library keeps only a lifecycle rule's last
// transition, and silently drops the elements that it does not know. An unset setting is an empty document.
func (b *bucket) readSetting(ctx context.Context, request func(minio.Core) error) (element, error) {
	var body bytes.Buffer
	var document element
	err := b.retry(context.WithValue(ctx, responseCopyKey{}, &body), "", nil, func(client minio.Core) error {
		body.Reset()
		if err := request(client); err != nil {
			return unlessUnset(err)
		}
		return xml.Unmarshal(body.Bytes(), &document)
	})
	return document, err
}

// judge adds up what the rules do to the objects below the bucket's prefix.
func (b *bucket) judge(rules []element, hasVersions bool) (found Findings) {
	keepsVersions, keepsMarkers := hasVersions, hasVersions
	late := "" // describes a rule that expires versions, but too late
	for i, rule := range rules {
		name := fmt.Sprintf("lifecycle rule %d of bucket %s", i+1, b.name)
		if id := rule.text("ID"); id != "" {
			name = fmt.Sprintf("the lifecycle rule %.100q of bucket %s", id, b.name)
		}
		e := effectOf(rule, b.prefix)
		switch {
		case e.deletes:
			found.Hazard = name + " deletes objects, which loses records; remove the rule"
		case e.archives:
			found.Hazard = cmp.Or(found.Hazard, name+" archives objects, which makes records unreadable; remove the rule")
		case e.unknown != "":
			found.Unchecked = fmt.Sprintf("%s is unchecked, because Stela cannot interpret %.100q", name, e.unknown)
		}
		if e.expiresVersions && e.versionDays > maxVersionDays {
			late = fmt.Sprintf("%s keeps erased and deleted records for %d days; let it expire noncurrent versions after %d days or fewer", name, e.versionDays, maxVersionDays)
		} else if e.expiresVersions {
			keepsVersions = false
		}
		keepsMarkers = keepsMarkers && (!e.expiresMarkers || e.markerDays > maxVersionDays)
	}
	switch {
	case found.Hazard != "":
		found.LosesObjects = true
	case keepsVersions && late != "":
		found.Hazard = late
	case keepsVersions:
		found.Hazard = fmt.Sprintf("bucket %s has or had versioning, which keeps erased and deleted records; "+
			"add a lifecycle rule that expires noncurrent versions and delete markers", b.name)
	case keepsMarkers:
		found.Hazard = fmt.Sprintf("bucket %s keeps a delete marker for each deleted object, which makes listings ever slower; "+
			"add a lifecycle rule with ExpiredObjectDeleteMarker", b.name)
	}
	return found
}
