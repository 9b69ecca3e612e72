package blob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	credentialsTimeout = 10 * time.Second
	// maxRoleChain bounds how many roles are assumed one with the other.
	maxRoleChain = 8
)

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
	search := keySearch{a, &credentials.CredContext{Client: &http.Client{Transport: transport, Timeout: credentialsTimeout}, Context: ctx}, region, k.atAWS}
	switch keys, err := search.ofProfile(a.name, 0); {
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

// A keySearch asks the first source of credentials that is configured. It never falls back to the next
// one, which would hide the error and act as somebody else.
type keySearch struct {
	*account
	requests     *credentials.CredContext
	bucketRegion string
	atAWS        bool
}

// ofProfile returns the credentials of a profile, which is the source of depth others.
func (s keySearch) ofProfile(name string, depth int) (keys credentials.Value, err error) {
	p := s.sections["profile "+name]
	keys, err = staticKeys(p["aws_access_key_id"], p["aws_secret_access_key"], p["aws_session_token"])
	switch {
	case err != nil:
		return keys, fmt.Errorf("AWS profile %s: %w", name, err)
	case depth > maxRoleChain:
		return keys, errors.New("the AWS profiles name each other in a circle; correct source_profile")
	case p == nil && depth > 0:
		return keys, fmt.Errorf("there is no AWS profile %q; correct source_profile", name)
	case keys.AccessKeyID != "" && (p["role_arn"] == "" || depth > 0):
		return keys, nil
	case p["web_identity_token_file"] != "":
		return s.ofWebIdentity(p["web_identity_token_file"], p["role_arn"])
	case p["role_arn"] != "":
		return s.ofRole(p, depth)
	case p[fileSetting] != "":
		return s.ask("AWS profile "+name, &credentials.FileAWSCredentials{Filename: p[fileSetting], Profile: name})
	}
	return s.ofMachine()
}

func (s keySearch) ofRole(p section, depth int) (source credentials.Value, err error) {
	if name := p["source_profile"]; name != "" {
		source, err = s.ofProfile(name, depth+1)
	} else {
		source, err = s.ofMachine()
	}
	if err != nil {
		return source, err
	}
	seconds, _ := strconv.Atoi(p["duration_seconds"]) // Zero is the default of STS.
	return s.ask("role "+p["role_arn"], &credentials.STSAssumeRole{STSEndpoint: s.stsEndpoint(), Options: credentials.STSAssumeRoleOptions{
		AccessKey: source.AccessKeyID, SecretKey: source.SecretAccessKey, SessionToken: source.SessionToken, Location: s.bucketRegion,
		RoleARN: p["role_arn"], RoleSessionName: cmp.Or(p["role_session_name"], "stela"), ExternalID: p["external_id"], DurationSeconds: seconds,
	}})
}

func (s keySearch) ofWebIdentity(file, role string) (keys credentials.Value, err error) {
	source := &credentials.IAM{Endpoint: s.stsEndpoint()}
	source.EKSIdentity.RoleARN, source.EKSIdentity.RoleSessionName = role, s.setting("role_session_name")
	if source.EKSIdentity.TokenFile, err = s.path(file); err != nil {
		return keys, err
	}
	return s.ask("role "+role, source)
}

// ofMachine returns the credentials of the pod, the container or the instance.
func (s keySearch) ofMachine() (credentials.Value, error) {
	if file := s.getenv("AWS_WEB_IDENTITY_TOKEN_FILE"); file != "" {
		return s.ofWebIdentity(file, s.getenv("AWS_ROLE_ARN"))
	}
	source := &credentials.IAM{}
	container := &source.Container
	container.CredentialsFullURI, container.CredentialsRelativeURI = s.getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"), s.getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
	if container.CredentialsFullURI != "" || container.CredentialsRelativeURI != "" {
		return s.ask("the container", source)
	}
	source.Endpoint = strings.TrimRight(s.setting("ec2_metadata_service_endpoint"), "/")
	// An instance's role means nothing to other vendors.
	if strings.EqualFold(s.setting("ec2_metadata_disabled"), "true") || !s.atAWS && source.Endpoint == "" {
		return credentials.Value{}, errNoCredentials
	}
	if strings.EqualFold(s.setting("ec2_metadata_service_endpoint_mode"), "IPv6") {
		source.Endpoint = cmp.Or(source.Endpoint, "http://[fd00:ec2::254]")
	}
	return s.ask("this machine's role", source)
}

func (s keySearch) ask(owner string, source credentials.Provider) (credentials.Value, error) {
	keys, err := source.RetrieveWithCredContext(s.requests)
	if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") {
		err = errors.New("they are empty")
	}
	if err != nil { // Wrapped, the error would be taken for one of the bucket's endpoint.
		return keys, fmt.Errorf("get the credentials of %s: %s; fix that, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", owner, err.Error())
	}
	return keys, nil
}

func (s keySearch) stsEndpoint() string {
	address := s.endpoint("sts")
	if u, err := url.Parse(address); address != "" && (err != nil || !s3utils.IsAmazonEndpoint(*u)) { // AWS_ENDPOINT_URL may name S3 itself.
		return address
	}
	fips, dualStack, _ := s.endpointKind() // Opening the bucket has checked the values.
	service, domain, inChina := "sts", "amazonaws.com", strings.HasPrefix(s.bucketRegion, "cn-")
	isGovCloud := strings.HasPrefix(s.bucketRegion, "us-gov-") // Its ordinary host is the FIPS one.
	switch {
	case inChina:
		domain += ".cn"
	case dualStack == "true" && s.setting("use_dualstack_endpoint") != "" && !isGovCloud: // The setting below s3 is not for STS.
		domain = "api.aws"
	}
	if fips && !isGovCloud {
		service += "-fips"
	}
	return "https://" + service + "." + s.bucketRegion + "." + domain
}
