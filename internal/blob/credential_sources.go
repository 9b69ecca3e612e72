package blob

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/smithy-go"
)

// sourceAdvice has the next step after a failure, by the source with which a chain of credentials begins.
var sourceAdvice = map[aws.CredentialSource]string{
	aws.CredentialSourceEnvVarsSTSWebIDToken: "check AWS_ROLE_ARN, and that AWS_WEB_IDENTITY_TOKEN_FILE is readable",
	aws.CredentialSourceProfileSTSWebIDToken: "check role_arn, and that web_identity_token_file is readable",
	aws.CredentialSourceSSO:                  "run 'aws sso login'",
	aws.CredentialSourceSSOLegacy:            "run 'aws sso login'",
	aws.CredentialSourceLogin:                "run 'aws login'",
	aws.CredentialSourceHTTP:                 "check the container's role and the AWS_CONTAINER_* variables",
	aws.CredentialSourceIMDS:                 "check the instance's role",
	aws.CredentialSourceSTSAssumeRole:        "check role_arn, the role's trust policy and the source profile",
}

// explainFailure says why a provider has no credentials. The SDK's message may quote a token, or the output or
// response with the very keys, so no part of it is used.
func explainFailure(provider aws.CredentialsProvider, err error) string {
	if failed, ok := errors.AsType[processError](err); ok {
		return string(failed)
	}
	cause, advice := causeOf(err), "check the profile"
	if call, ok := errors.AsType[*smithy.OperationError](err); ok {
		cause = fmt.Sprintf("%s of %s: %s", call.OperationName, call.ServiceID, cause)
	}
	if response, ok := errors.AsType[statusError](err); ok && response.HTTPStatusCode() > 0 && isOutage(err) {
		return cause + "; try again later"
	}
	if chain, ok := provider.(aws.CredentialProviderSource); ok {
		sources := chain.ProviderSources()
		if i := slices.IndexFunc(sources, func(s aws.CredentialSource) bool { return sourceAdvice[s] != "" }); i >= 0 {
			advice = sourceAdvice[sources[i]]
		}
	}
	return cause + "; " + advice
}

// An outageError is a failure to get credentials that may pass.
type outageError struct{ error }

// isOutage reports whether the SDK would repeat a request for credentials. It leaves out the metadata
// service, because that is the last resort, and unreachable on most machines.
func isOutage(err error) bool {
	call, ok := errors.AsType[*smithy.OperationError](err)
	return ok && call.ServiceID != imds.ServiceID && retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err).Bool()
}

// errorCode matches codes such as AccessDenied, and no key or token.
var errorCode = regexp.MustCompile(`^(?:[A-Z]{1,4}[a-z]+){1,8}$`)

// A statusError is any of the SDK's errors for an HTTP response. Its status is 0 if none has arrived.
type statusError interface {
	error
	HTTPStatusCode() int
}

// causeOf describes an error by those of its parts that cannot hold a secret.
func causeOf(err error) string {
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		return failed.Error()
	}
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return untrusted.Error()
	}
	if rejection, ok := errors.AsType[smithy.APIError](err); ok && errorCode.MatchString(rejection.ErrorCode()) {
		return "the response is " + rejection.ErrorCode()
	}
	if response, ok := errors.AsType[statusError](err); ok && response.HTTPStatusCode() >= 300 {
		return fmt.Sprint("the response has status ", response.HTTPStatusCode())
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "there is no response"
	}
	return "their source is unavailable or malformed"
}
