package blob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/stela-db/stela/internal/redact"
)

const (
	credentialsTimeout = 10 * time.Second
	// keepLasting is how long keys without an expiry are kept, unless the bucket rejects them.
	keepLasting = time.Hour
	// keepAtLeast is how long any result of a search is kept. A program may take seconds, and requests without keys wait for it.
	keepAtLeast = 5 * time.Second
)

var errNoCredentials = errors.New("there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE to a profile that has some")

// A keyring finds the credentials for a bucket. It keeps those from a program or a service, temporary ones for
// half of their life. A profile's own keys are read for each request, so that a node notices when their file is replaced.
type keyring struct {
	getenv func(string) string
	atAWS  bool

	mu         sync.Mutex    // guards the fields below
	searching  chan struct{} // is nil unless a request searches for keys, and is closed when it has finished
	keys       credentials.Value
	err        error // is nil while keys are usable
	failure    error // of the latest search, also if the earlier keys have stayed
	searchedAt time.Time
	renewAt    time.Time
}

func (k *keyring) get(ctx context.Context, transport http.RoundTripper, region string) (credentials.Value, error) {
	if keys, err := environmentKeys(k.getenv); err != nil || keys.AccessKeyID != "" {
		return keys, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.searching != nil && !k.hasValidKeys() {
		if err := k.awaitSearch(ctx); err != nil {
			return credentials.Value{}, err
		}
	}
	if k.searching != nil || time.Now().Before(k.renewAt) || time.Since(k.searchedAt) < keepAtLeast {
		return k.keys, k.err
	}
	a, err := readAccount(k.getenv)
	if err != nil {
		return credentials.Value{}, err
	}
	keys, err := staticKeys(a.profile["aws_access_key_id"], a.profile["aws_secret_access_key"], a.profile["aws_session_token"])
	if err != nil {
		return keys, fmt.Errorf("AWS profile %s: %w", a.name, err)
	}
	if keys.AccessKeyID != "" && a.profile["role_arn"] == "" {
		k.failure = nil
		return keys, nil
	}
	k.searching = make(chan struct{})
	k.mu.Unlock()
	keys, err = search(ctx, a, k.atAWS, transport, region)
	k.mu.Lock()
	close(k.searching)
	switch k.searching = nil; {
	case errors.Is(err, errNoCredentials) && !k.atAWS && a.name == "default" && a.profile["role_arn"] == "":
		return credentials.Value{}, nil // A private server may need none.
	case err != nil && ctx.Err() != nil: // The failure says nothing about the next request.
		return keys, err
	}
	k.keep(keys, err)
	return k.keys, k.err
}

// hasValidKeys reports whether there are keys that have neither expired nor been rejected.
func (k *keyring) hasValidKeys() bool {
	return k.err == nil && !k.renewAt.IsZero() && (k.keys.Expiration.IsZero() || time.Now().Before(k.keys.Expiration))
}

// awaitSearch releases mu until the current search or ctx ends.
func (k *keyring) awaitSearch(ctx context.Context) error {
	searching := k.searching
	k.mu.Unlock()
	defer k.mu.Lock()
	select {
	case <-searching:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// keep stores the result of a search. After a failure, the earlier keys stay until they expire.
func (k *keyring) keep(keys credentials.Value, err error) {
	now := time.Now()
	if k.failure = err; err == nil || k.keys.AccessKeyID == "" || !k.keys.Expiration.IsZero() && now.After(k.keys.Expiration) {
		k.keys, k.err = keys, err
	}
	if k.searchedAt, k.renewAt = now, now.Add(keepLasting); k.err != nil {
		k.renewAt = now
	} else if !k.keys.Expiration.IsZero() {
		k.renewAt = now.Add(k.keys.Expiration.Sub(now) / 2)
	}
}

// renew searches again, because the bucket has rejected keys. It reports whether there are other ones now.
func (k *keyring) renew(ctx context.Context, transport http.RoundTripper, region string, rejected credentials.Value) bool {
	k.mu.Lock()
	if k.keys == rejected {
		k.renewAt = time.Time{}
	}
	k.mu.Unlock()
	keys, err := k.get(ctx, transport, region)
	return err == nil && keys != rejected
}

// advice returns the next step after the bucket has rejected keys.
func (k *keyring) advice(rejected credentials.Value) string {
	if rejected.AccessKeyID == "" || k.getenv("AWS_ACCESS_KEY_ID") != "" {
		return "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the bucket's policy"
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.failure != nil {
		return "renewing the keys has failed too: " + k.failure.Error()
	}
	return "check the keys of the AWS profile or role, and the bucket's policy"
}

func environmentKeys(getenv func(string) string) (credentials.Value, error) {
	return staticKeys(getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY"), getenv("AWS_SESSION_TOKEN"))
}

func staticKeys(id, secret, token string) (credentials.Value, error) {
	if (id == "") != (secret == "") {
		return credentials.Value{}, errors.New("a bucket needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and only one is set")
	}
	return credentials.Value{AccessKeyID: id, SecretAccessKey: secret, SessionToken: token}, nil
}

// search asks AWS's SDK for credentials. The SDK takes the variables of pods and containers from the process's environment.
func search(ctx context.Context, a *account, atAWS bool, transport http.RoundTripper, region string) (none credentials.Value, _ error) {
	p, process := a.profile, &credentialProcess{}
	metadata := strings.TrimRight(a.setting("ec2_metadata_service_endpoint"), "/")
	options := []func(*config.LoadOptions) error{
		config.WithRegion(region), config.WithEC2IMDSEndpoint(metadata), config.WithLogger(logging.Nop{}),
		config.WithSharedConfigFiles([]string{a.configPath}), config.WithSharedCredentialsFiles([]string{a.keysPath}),
		config.WithRetryer(func() aws.Retryer { return aws.NopRetryer{} }), // The bucket repeats the whole attempt.
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName, o.Duration = cmp.Or(o.RoleSessionName, "stela"), cmp.Or(o.Duration, time.Hour)
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), a.setSTSEndpoint, func(o *sts.Options) { o.Credentials = process.replace(o.Credentials) })
			}
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			if path, err := a.path(fmt.Sprint(o.TokenRetriever)); err == nil {
				o.TokenRetriever = stscreds.IdentityTokenFile(path)
			}
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), a.setSTSEndpoint)
			}
		}),
	}
	if a.setting("ca_bundle") == "" {
		options = append(options, config.WithHTTPClient(credentialsClient{transport}))
	} else { // The SDK insists on adding the bundle to a client of its own.
		options = append(options, config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(credentialsTimeout)))
	}
	inProfile := p["role_arn"] != "" || p[externalSetting] != ""
	if inProfile { // That puts the profile before the pod's role.
		options = append(options, config.WithSharedConfigProfile(a.name))
	}
	// An instance's role means nothing to other vendors.
	if strings.EqualFold(a.setting("ec2_metadata_disabled"), "true") || !atAWS && metadata == "" {
		ofPod := cmp.Or(a.getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), a.getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"), a.getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"))
		if !inProfile && ofPod == "" {
			return none, errNoCredentials
		}
		options = append(options, config.WithEC2IMDSClientEnableState(imds.ClientDisabled))
	}
	loaded, err := config.LoadDefaultConfig(ctx, options...)
	if broken, ok := errors.AsType[config.SharedConfigAssumeRoleError](err); ok {
		return none, fmt.Errorf("AWS profile %q has no credentials, or the profiles name each other in a circle; correct source_profile", broken.Profile)
	}
	if err == nil {
		err = checkSameProfile(loaded, p)
	}
	// Wrapped, an error would be taken for one of the bucket's endpoint.
	const failure = "get the credentials: %s, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	if err != nil { // So far, the SDK has seen only the settings.
		return none, fmt.Errorf(failure, redact.URLs(redact.Text(err.Error(), a.secrets()...))+"; fix that")
	}
	process.findCommand(loaded)
	found, err := process.replace(loaded.Credentials).Retrieve(ctx)
	if err != nil || !found.HasKeys() {
		explained := fmt.Errorf(failure, explainFailure(loaded.Credentials, err))
		if isOutage(err) {
			return none, outageError{explained}
		}
		return none, explained
	}
	return credentials.Value{AccessKeyID: found.AccessKeyID, SecretAccessKey: found.SecretAccessKey, SessionToken: found.SessionToken, Expiration: found.Expires}, nil
}

// A credentialsClient sends the SDK's requests through the bucket's transport.
type credentialsClient struct{ transport http.RoundTripper }

// Do gives up early on the metadata service's token. That response never reaches a container if the
// instance has a hop limit of one, and the SDK needs time to ask again without a token.
func (c credentialsClient) Do(r *http.Request) (*http.Response, error) {
	client := http.Client{Transport: c.transport, Timeout: credentialsTimeout}
	if r.URL.Path == "/latest/api/token" {
		client.Timeout = time.Second
	}
	return client.Do(r)
}

// setSTSEndpoint applies the endpoint for all services, unless that names S3 itself. The SDK creates its clients
// for roles before it reads this setting, and would send another vendor's token to AWS.
func (a *account) setSTSEndpoint(o *sts.Options) {
	named := a.setting("endpoint_url")
	if o.BaseEndpoint != nil || named == "" || strings.EqualFold(a.setting("ignore_configured_endpoint_urls"), "true") {
		return
	}
	if u, err := url.Parse(named); err != nil || !s3utils.IsAmazonEndpoint(*u) {
		o.BaseEndpoint = &named
		o.EndpointOptions.UseFIPSEndpoint, o.EndpointOptions.UseDualStackEndpoint = aws.FIPSEndpointStateDisabled, aws.DualStackEndpointStateDisabled
	}
}

// checkSameProfile fails if the SDK has skipped lines that it cannot parse. It would go on to the next
// source of credentials, and act as somebody else.
func checkSameProfile(loaded aws.Config, p section) error {
	for _, source := range loaded.ConfigSources {
		read, ok := source.(config.SharedConfig)
		if ok && (p["role_arn"] != "" && read.RoleARN == "" || p[externalSetting] != "" && read.CredentialProcess+read.SSORoleName+read.RoleARN == "") {
			return errors.New("the profile is incomplete, or its file is not UTF-8 without a byte order mark")
		}
	}
	return nil
}
