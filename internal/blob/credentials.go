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
)

const credentialsTimeout = 10 * time.Second

var errNoCredentials = errors.New("there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE to a profile that has some")

// A keyring finds the credentials for a bucket, and keeps temporary ones for half of their life. Others
// are read for each request, so that a node notices when their file is replaced.
type keyring struct {
	getenv func(string) string
	atAWS  bool

	mu      sync.Mutex // guards the fields below, and lets only one request renew them
	keys    credentials.Value
	renewAt time.Time
}

func (k *keyring) get(ctx context.Context, transport http.RoundTripper, region string) (credentials.Value, error) {
	if keys, err := environmentKeys(k.getenv); err != nil || keys.AccessKeyID != "" {
		return keys, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Now().Before(k.renewAt) {
		return k.keys, nil
	}
	a, err := readAccount(k.getenv)
	if err != nil {
		return credentials.Value{}, err
	}
	switch keys, err := k.search(ctx, a, transport, region); {
	case errors.Is(err, errNoCredentials) && !k.atAWS && a.name == "default" && a.profile["role_arn"] == "":
		return credentials.Value{}, nil // A private server may need none.
	case err == nil:
		k.keys = keys
	case time.Now().After(k.keys.Expiration):
		return keys, err
	}
	k.renewAt = time.Now().Add(time.Until(k.keys.Expiration) / 2)
	return k.keys, nil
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

// search returns a profile's own keys, and leaves all other sources to AWS's SDK. The SDK takes the variables
// of pods and containers from the process's environment.
func (k *keyring) search(ctx context.Context, a *account, transport http.RoundTripper, region string) (credentials.Value, error) {
	p := a.profile
	keys, err := staticKeys(p["aws_access_key_id"], p["aws_secret_access_key"], p["aws_session_token"])
	if err != nil {
		return keys, fmt.Errorf("AWS profile %s: %w", a.name, err)
	}
	if keys.AccessKeyID != "" && p["role_arn"] == "" {
		return keys, nil
	}
	metadata := strings.TrimRight(a.setting("ec2_metadata_service_endpoint"), "/")
	options := []func(*config.LoadOptions) error{
		config.WithRegion(region), config.WithEC2IMDSEndpoint(metadata), config.WithLogger(logging.Nop{}),
		config.WithSharedConfigFiles([]string{a.configPath}), config.WithSharedCredentialsFiles([]string{a.keysPath}),
		config.WithRetryer(func() aws.Retryer { return aws.NopRetryer{} }), // The bucket repeats the whole attempt.
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName, o.Duration = cmp.Or(o.RoleSessionName, "stela"), cmp.Or(o.Duration, time.Hour)
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			if path, err := a.path(fmt.Sprint(o.TokenRetriever)); err == nil {
				o.TokenRetriever = stscreds.IdentityTokenFile(path)
			}
		}),
		config.WithServiceOptions(keepSTSFromS3),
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
	if strings.EqualFold(a.setting("ec2_metadata_disabled"), "true") || !k.atAWS && metadata == "" {
		ofPod := cmp.Or(a.getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), a.getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"), a.getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"))
		if !inProfile && ofPod == "" {
			return keys, errNoCredentials
		}
		options = append(options, config.WithEC2IMDSClientEnableState(imds.ClientDisabled))
	}
	var found aws.Credentials
	loaded, err := config.LoadDefaultConfig(ctx, options...)
	if broken, ok := errors.AsType[config.SharedConfigAssumeRoleError](err); ok {
		return keys, fmt.Errorf("AWS profile %q has no credentials, or the profiles name each other in a circle; correct source_profile", broken.Profile)
	}
	if err == nil {
		err = checkSameProfile(loaded, p)
	}
	if err == nil {
		found, err = loaded.Credentials.Retrieve(ctx)
	}
	if err == nil && !found.HasKeys() {
		err = errors.New("they are empty")
	}
	if err != nil { // Wrapped, the error would be taken for one of the bucket's endpoint.
		return keys, fmt.Errorf("get the credentials: %s; fix that, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", err.Error())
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

// keepSTSFromS3 sends requests for roles to the usual host if AWS_ENDPOINT_URL names S3 itself.
func keepSTSFromS3(_ string, options any) {
	if o, ok := options.(*sts.Options); ok {
		if u, err := url.Parse(aws.ToString(o.BaseEndpoint)); err == nil && s3utils.IsAmazonEndpoint(*u) {
			o.BaseEndpoint = nil
		}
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
