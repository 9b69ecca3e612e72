package blob_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/blob"
)

const (
	keys    = "aws_access_key_id = filed\naws_secret_access_key = hush\n"
	envKeys = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=hush "
)

// account returns an environment with a home directory of its own, and a config file in it.
func account(t *testing.T, config, variables string) func(string) string {
	t.Helper()
	home := t.TempDir()
	succeed(t, os.Mkdir(home+"/.aws", 0o700))
	succeed(t, os.WriteFile(home+"/.aws/config", []byte(config), 0o600))
	succeed(t, os.WriteFile(home+"/keys", []byte("[base]\n"+keys), 0o600))
	env := map[string]string{"HOME": home, "AWS_SHARED_CREDENTIALS_FILE": home + "/keys"}
	for variable := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	// The SDK reads the process's own variables, which may name a real service.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
			succeed(t, os.Unsetenv(name))
		}
	}
	if env["AWS_EC2_METADATA_SERVICE_ENDPOINT"] == "" {
		env["AWS_EC2_METADATA_DISABLED"] = "true"
	}
	for name, value := range env {
		t.Setenv(name, value)
	}
	return func(name string) string { return env[name] }
}

var signature = regexp.MustCompile(`Credential=(\w+)/\d+/([\w-]+)/`)

// signedAs returns the access key and the region of a request.
func signedAs(r *http.Request) string {
	if parts := signature.FindStringSubmatch(r.Header.Get("Authorization")); parts != nil {
		return parts[1] + " " + parts[2]
	}
	return "unsigned"
}

func serveObject(w http.ResponseWriter, text string) {
	w.Header().Set("Last-Modified", "Mon, 28 Dec 2026 09:00:00 GMT")
	fmt.Fprint(w, text)
}

// cloud plays STS, the metadata service, and a bucket whose objects say how their request was signed.
func cloud(w http.ResponseWriter, r *http.Request) {
	switch action := r.PostFormValue("Action"); {
	case action == "AssumeRole" && !strings.HasPrefix(signedAs(r), "filed "):
		w.WriteHeader(http.StatusForbidden)
	case action != "":
		fmt.Fprintf(w, `<%sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%s</AccessKeyId>`+
			`<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>`+
			`</Credentials></%[1]sResult></%[1]sResponse>`, action, r.PostFormValue("RoleArn"))
	case strings.HasSuffix(r.URL.Path, "/machine"):
		fmt.Fprint(w, `{"Code":"Success","AccessKeyId":"machine","SecretAccessKey":"s"}`)
	case strings.HasPrefix(r.URL.Path, "/latest/"):
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
		fmt.Fprint(w, "machine")
	default:
		serveObject(w, signedAs(r))
	}
}

func listen(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestAWSSettings(t *testing.T) {
	address := listen(t, cloud)
	metadata := "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + address + "/ "
	tokenless := listen(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			<-r.Context().Done()
		}
		cloud(w, r)
	})
	for _, test := range []struct{ config, variables, want string }{
		{"", "", "unsigned"},
		{"[default]\nregion = eu-west-1\n", envKeys, "id eu-west-1"},
		{"[default]\nregion = eu-west-1\n", envKeys + "AWS_REGION=eu-west-2", "id eu-west-2"},
		{"\ufeff[profile  base]\r\nregion=eu-west-3 # Paris\r\n", "AWS_PROFILE=base", "filed eu-west-3"},
		{"[profile a]\n" + keys, "AWS_DEFAULT_PROFILE=a", "filed us-east-1"},
		{"", "AWS_PROFILE=bsae", `no AWS profile "bsae"`},
		{"[profile a]\nregion = r\n", "AWS_PROFILE=a", "no credentials"},
		{"[default]\naws_access_key_id = id\n", "", "only one"},
		{"[default]\nhush\n", "", "is malformed"},
		{"[default]\nrole_arn = admin\nsource_profile = base\n", "", "admin us-east-1"},
		{"[default]\nrole_arn = admin\nsource_profile = default\n" + keys, "", "admin us-east-1"},
		{"[default]\nrole_arn = r\nsource_profile = a\n[profile a]\nrole_arn = r\nsource_profile = default\n", "", "circle"},
		{"[default]\ncredential_process = echo '{\"Version\":1,\"AccessKeyId\":\"run\",\"SecretAccessKey\":\"s\"}'\n", "", "run us-east-1"},
		{"", "AWS_WEB_IDENTITY_TOKEN_FILE=~/keys AWS_ROLE_ARN=pod", "pod us-east-1"},
		{"", "AWS_CONTAINER_CREDENTIALS_FULL_URI=" + address + "/machine", "machine us-east-1"},
		{"\ufeff[profile base]\nrole_arn = admin\nsource_profile = base\n", "AWS_PROFILE=base", "byte order mark"},
		{"", metadata, "machine us-east-1"},
		{"", "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + tokenless, "machine us-east-1"},
		{"", metadata + "AWS_EC2_METADATA_DISABLED=True", "unsigned"},
		{"", envKeys + "AWS_CA_BUNDLE=~/keys", "has no certificate"},
	} {
		var got []byte
		store, err := blob.Open("s3://backups?endpoint="+address, account(t, test.config, test.variables+" AWS_ENDPOINT_URL_STS="+address))
		if err == nil {
			got, err = store.Get(t.Context(), "key", nil)
		}
		if text := fmt.Sprint(string(got), err); !strings.Contains(text, test.want) || strings.Contains(text, "hush") {
			t.Errorf("%q with %q: got %s, want %s", test.config, test.variables, text, test.want)
		}
	}
}

func TestCABundle(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(cloud))
	defer server.Close()
	location, bundle := "s3://backups?endpoint="+server.URL, filepath.Join(t.TempDir(), "ca.pem")
	succeed(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	checkObject(t, open(t, location, account(t, "", envKeys+"AWS_CA_BUNDLE="+bundle)), "key", []byte("id us-east-1"))
	checkObject(t, open(t, location, account(t, "[default]\nca_bundle = "+bundle, envKeys)), "key", []byte("id us-east-1"))
	checkFailures(t, open(t, location, account(t, "", envKeys)), "AWS_CA_BUNDLE", "Get")
}

func TestRedirects(t *testing.T) {
	bucket := func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.Method == http.MethodPut && string(body) != "data" {
			t.Errorf("the upload has %q", body)
		}
		serveObject(w, signedAs(r))
	}
	other := listen(t, bucket)
	for _, test := range []struct {
		status                 int
		location, region, want string
	}{
		{301, "", "eu-west-1", "id eu-west-1"},
		{400, "", "eu-west-1", "id eu-west-1"},
		{307, other + "/key", "", "id us-east-1"},
		{308, other + "/key", "eu-west-1", "id eu-west-1"},
		{302, other + "/key?X-Amz-Signature=1", "", "unsigned"},
	} {
		store := open(t, "s3://backups?endpoint="+listen(t, func(w http.ResponseWriter, r *http.Request) {
			if signedAs(r) == "id "+test.region {
				bucket(w, r)
				return
			}
			w.Header().Set("Location", test.location)
			w.Header().Set("X-Amz-Bucket-Region", test.region)
			w.WriteHeader(test.status)
		}), account(t, "", envKeys))
		succeed(t, store.Put(t.Context(), "key", []byte("data")))
		checkObject(t, store, "key", []byte(test.want))
	}
}

func TestRedirectsAreNotSignedForOtherHosts(t *testing.T) {
	other := listen(t, func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the other host got a request as %s", signedAs(r))
	})
	for _, status := range []int{301, 302, 307} {
		address := listen(t, http.RedirectHandler(strings.Replace(other, "127.0.0.1", "localhost", 1)+"/key", status).ServeHTTP)
		err := open(t, "s3://backups?endpoint="+address, account(t, "", envKeys)).Put(t.Context(), "key", []byte("data"))
		if !strings.Contains(fmt.Sprint(err), "another host") {
			t.Errorf("status %d: got %v", status, err)
		}
	}
}

func TestChunkedDownload(t *testing.T) {
	for _, size := range []int{0, 5, 100_000} {
		address := listen(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Transfer-Encoding", "chunked")
			serveObject(w, string(randomBytes(size)))
		})
		checkObject(t, open(t, "s3://backups?endpoint="+address, account(t, "", envKeys)), "key", randomBytes(size))
	}
}
