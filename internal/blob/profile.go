package blob

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"gopkg.in/ini.v1"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/internal/redact"
)

// A section has the settings below one heading of AWS's files. A nested one is called
// "s3.addressing_style".
type section map[string]string

// externalSetting marks a section with a credential process or an SSO login.
const externalSetting = " external"

// An account is what the environment and AWS's config and credentials files say.
type account struct {
	getenv   func(string) string
	sections map[string]section // by heading, such as "profile default" or "services local"
	name     string             // of the selected profile
	profile  section            // nil if the default profile is selected and does not exist

	configPath, keysPath string
}

func readAccount(getenv func(string) string) (*account, error) {
	a := &account{getenv: getenv, sections: map[string]section{}, name: cmp.Or(getenv("AWS_PROFILE"), getenv("AWS_DEFAULT_PROFILE"), "default")}
	config, keys := cmp.Or(getenv("AWS_CONFIG_FILE"), "~/.aws/config"), cmp.Or(getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials")
	if err := cmp.Or(a.addFile(config, false), a.addFile(keys, true)); err != nil {
		return nil, err
	}
	a.configPath, _ = a.path(config) // Without a home directory, there is no file.
	a.keysPath, _ = a.path(keys)
	if a.profile = a.sections["profile "+a.name]; a.profile == nil && a.name != "default" {
		return nil, fmt.Errorf("there is no AWS profile %q in %s or %s; correct or unset AWS_PROFILE", a.name, config, keys)
	}
	return a, nil
}

// addFile reads a file, if it exists. In the credentials file, a heading is just the name of a profile.
func (a *account) addFile(name string, isCredentials bool) error {
	path, err := a.path(name)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return nil //nolint:nilerr // A service may have no home directory, or one that it cannot enter.
	}
	text, err := charset.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read AWS settings: %w", err)
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SpaceBeforeInlineComment: true, InsensitiveKeys: true}, text)
	if err != nil { // The error quotes the line, which may hold a secret.
		return fmt.Errorf("%s is malformed; each line must be a [heading] or name = value", path)
	}
	for _, found := range file.Sections() {
		heading := strings.Join(strings.Fields(strings.ReplaceAll(found.Name(), `"`, "")), " ")
		if heading == "default" || isCredentials {
			heading = "profile " + strings.TrimPrefix(heading, "profile ")
		}
		if a.sections[heading] == nil {
			a.sections[heading] = section{}
		}
		a.sections[heading].add(found)
	}
	return nil
}

func (s section) add(from *ini.Section) {
	for _, key := range from.Keys() {
		s[key.Name()] = key.Value()
		if key.Name() == "credential_process" || strings.HasPrefix(key.Name(), "sso_") {
			s[externalSetting] = "true"
		}
		for _, line := range key.NestedValues() {
			name, value, _ := strings.Cut(line, "=")
			s[key.Name()+"."+strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
}

func (a *account) path(name string) (string, error) {
	return parse.Path(name, func(variable string) (string, bool) { return a.getenv(variable), true })
}

// setting returns the variable AWS_NAME, or else the profile's setting.
func (a *account) setting(name string) string {
	return cmp.Or(strings.TrimSpace(a.getenv("AWS_"+strings.ToUpper(name))), a.profile[name])
}

// endpointKind returns whether AWS's FIPS hosts are asked for, and "true", "false" or "" for those with IPv6.
func (a *account) endpointKind() (fips bool, dualStack string, err error) {
	values := [2]string{a.setting("use_fips_endpoint"), cmp.Or(a.setting("use_dualstack_endpoint"), a.profile["s3.use_dualstack_endpoint"])}
	for i, name := range []string{"use_fips_endpoint", "use_dualstack_endpoint"} {
		if values[i] = strings.ToLower(values[i]); values[i] != "" && values[i] != "true" && values[i] != "false" {
			return false, "", fmt.Errorf("AWS_%s or %s is %q; set it to true or false", strings.ToUpper(name), name, values[i])
		}
	}
	return values[0] == "true", values[1], nil
}

// secrets returns those in the files and the environment.
func (a *account) secrets() []string {
	found := append(redact.InLogin(a.getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")), a.getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN"))
	for _, s := range a.sections {
		found = append(found, s["aws_secret_access_key"], s["aws_session_token"])
	}
	return found
}

func (a *account) region() string {
	return cmp.Or(a.getenv("AWS_REGION"), a.getenv("AWS_DEFAULT_REGION"), a.profile["region"])
}

// endpoint returns the URL that is configured for S3, or "".
func (a *account) endpoint() string {
	if strings.EqualFold(a.setting("ignore_configured_endpoint_urls"), "true") {
		return ""
	}
	return cmp.Or(a.getenv("AWS_ENDPOINT_URL_S3"), a.getenv("AWS_ENDPOINT_URL"),
		a.sections["services "+a.profile["services"]]["s3.endpoint_url"], a.profile["s3.endpoint_url"], a.profile["endpoint_url"])
}
