package blob_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/testecho"
)

const (
	planted     = testecho.Secret
	plantedKeys = "aws_access_key_id = id\naws_secret_access_key = " + planted + "\naws_session_token = " + planted + "\n"
	plantedJSON = `{"Version":1,"AccessKeyId":"filed","SecretAccessKey":"` + planted + `"`
	viaRole     = "[default]\nrole_arn = admin\nsource_profile = source\n[profile source]\n"
)

func writeFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	succeed(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// openLocal returns a bucket that fails the test instead of dialing another host than this one.
func openLocal(t *testing.T, getenv func(string) string) blob.Store {
	store := open(t, "s3://backups", getenv)
	blob.SetTransport(store, &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if !strings.HasPrefix(address, "127.0.0.1:") {
			t.Errorf("a request went to %s", address)
			return nil, net.ErrClosed
		}
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}})
	return store
}

// checkRedacted fails unless a read fails, with the wanted words and without the secret.
func checkRedacted(t *testing.T, what string, store blob.Store, want string) {
	t.Helper()
	_, err := store.Get(t.Context(), "key", nil)
	if testecho.Check(t, what, fmt.Sprint(err)); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %q", what, err, want)
	}
}

func TestPeersThatRepeatTheRequest(t *testing.T) {
	token := writeFile(t, planted)
	for peer, address := range testecho.Servers(t) {
		endpoint := "http://" + address
		cause := map[string]string{"refused": "connection refused", "text": "400"}[peer]
		for _, test := range []struct{ name, config, variables, want string }{
			{"environment", "", "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=" + planted + " AWS_SESSION_TOKEN=" + planted, "s3://backups/key"},
			{"profile", "[default]\n" + plantedKeys, "", "s3://backups/key"},
			{"role", viaRole + plantedKeys, "", "trust policy"},
			{"web identity", "", "AWS_ROLE_ARN=pod AWS_WEB_IDENTITY_TOKEN_FILE=" + token, "AWS_ROLE_ARN"},
			{"container", "", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + token + " AWS_CONTAINER_CREDENTIALS_FULL_URI=" + endpoint + "/?key=" + planted, "AWS_CONTAINER_"},
		} {
			getenv := account(t, test.config, test.variables+" AWS_MAX_ATTEMPTS=1 AWS_ENDPOINT_URL="+endpoint)
			checkRedacted(t, test.name+" with "+peer, openLocal(t, getenv), test.want)
			if test.name == "container" && cause != "" {
				checkRedacted(t, test.name+" with "+peer, openLocal(t, getenv), cause)
			}
		}
		proxy := &url.URL{Scheme: "http", Host: address, User: url.UserPassword("ada", planted)}
		t.Setenv("HTTP_PROXY", proxy.String())
		store := open(t, "s3://backups?endpoint="+endpoint, account(t, "", envKeys+"AWS_MAX_ATTEMPTS=1"))
		blob.SetTransport(store, &http.Transport{Proxy: http.ProxyURL(proxy), DisableKeepAlives: true})
		checkRedacted(t, "proxy with "+peer, store, "s3://backups/key")
		t.Setenv("HTTP_PROXY", "")
	}
}

func TestMalformedCredentials(t *testing.T) {
	address := listen(t, func(w http.ResponseWriter, r *http.Request) {
		switch action := r.PostFormValue("Action"); {
		case r.PostFormValue("RoleArn") == "denied":
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>"+planted+"</Message></Error></ErrorResponse>")
		case action != "":
			fmt.Fprintf(w, "<%sResponse><%[1]sResult><Credentials><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>", action, planted)
		case strings.HasSuffix(r.URL.Path, "/machine"):
			fmt.Fprintf(w, `{"Code":%q,"Message":%[1]q,"Expiration":%[1]q}`, planted)
		default:
			cloud(w, r)
		}
	})
	for _, test := range []struct{ config, variables, want string }{
		{viaRole + plantedKeys, "", "AssumeRole of STS"},
		{strings.Replace(viaRole, "admin", "denied", 1) + plantedKeys, "", "AccessDenied"},
		{"", "AWS_CONTAINER_CREDENTIALS_FULL_URI=" + address + "/machine", "container's role"},
		{"", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://ada:" + planted + "@127.0.0.1:1/", "invalid URL"},
		{"", "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + address, "instance's role"},
		{"", "AWS_ROLE_ARN=pod AWS_WEB_IDENTITY_TOKEN_FILE=" + planted, "AWS_WEB_IDENTITY_TOKEN_FILE"},
		{"[default]\nsso_start_url = " + address + "\nsso_region = r\nsso_account_id = 1\nsso_role_name = r\n", "", "aws sso login"},
	} {
		checkRedacted(t, test.config+test.variables, openLocal(t, account(t, test.config, test.variables+" AWS_ENDPOINT_URL="+address)), test.want)
	}
}

func TestCredentialProcessThatFails(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	succeed(t, err)
	defer log.Close()
	defer func(original *os.File) { os.Stderr = original }(os.Stderr)
	os.Stderr = log
	endpoint := "AWS_ENDPOINT_URL=" + listen(t, cloud)
	for script, want := range map[string]string{
		"echo Renewed.; echo '" + plantedJSON + "}'":                 "print only JSON",
		"echo '" + plantedJSON + `,"Expiration":"` + planted + `"}'`: "print only JSON",
		"echo export AWS_SECRET_ACCESS_KEY=" + planted:               "print only JSON",
		"echo '" + plantedJSON + "}' >&2; exit 3":                    "exit status 3",
	} {
		for _, profile := range []string{"[default]\n", viaRole} {
			checkRedacted(t, script, openLocal(t, account(t, profile+"credential_process = sh "+writeFile(t, script), endpoint)), want)
		}
	}
	logged, err := os.ReadFile(log.Name())
	succeed(t, err)
	testecho.Check(t, "the log", string(logged))
}

func TestCredentialProcessRunsRarely(t *testing.T) {
	const lasting, expired = plantedJSON + "}", plantedJSON + `,"Expiration":"1999-01-01T00:00:00Z"}`
	for _, test := range []struct {
		name, profile, output string
		status                int
		pause                 time.Duration // between ten requests
		runs                  int
	}{
		{"lasting keys", "[default]\n", lasting, http.StatusOK, time.Minute, 1},
		{"lasting keys for hours", "[default]\n", lasting, http.StatusOK, 20 * time.Minute, 4},
		{"role", viaRole, lasting, http.StatusOK, time.Minute, 1},
		{"expired keys", "[default]\n", expired, http.StatusOK, time.Second, 2},
		{"rejected keys", "[default]\n", lasting, http.StatusForbidden, time.Second, 2},
		{"no keys", "[default]\n", "Log in first.", 0, time.Second, 2},
	} {
		bubble.Test(t, func(t *testing.T) {
			runs := writeFile(t, "")
			getenv := account(t, test.profile+"credential_process = sh "+writeFile(t, "echo >>"+runs+"; echo '"+test.output+"'"), "")
			store := openDirect(t, loopback, getenv, func(w http.ResponseWriter, r *http.Request) {
				if test.status == http.StatusForbidden {
					w.WriteHeader(test.status)
				}
				cloud(w, r)
			})
			for range 10 {
				if _, err := store.Get(t.Context(), "key", nil); (err == nil) != (test.status == http.StatusOK) {
					t.Errorf("%s: %v", test.name, err)
				}
				time.Sleep(test.pause)
			}
			if lines, err := os.ReadFile(runs); len(lines) != test.runs {
				t.Errorf("%s: %d runs, want %d: %v", test.name, len(lines), test.runs, err)
			}
		})
	}
}

func TestRotatedKeysFailNoRequest(t *testing.T) {
	for code, status := range map[string]int{"InvalidToken": 400, "ExpiredToken": 400, "Unauthorized": 401, "InvalidAccessKeyId": 403} {
		bubble.Test(t, func(t *testing.T) {
			var valid string
			output := writeFile(t, "")
			getenv := account(t, "[default]\ncredential_process = cat "+output, "AWS_MAX_ATTEMPTS=1")
			store := openDirect(t, loopback, getenv, func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(signedAs(r), valid+" ") {
					serveObject(w, "value")
					return
				}
				w.WriteHeader(status)
				fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
			})
			for _, valid = range []string{"first", "second"} {
				succeed(t, os.WriteFile(output, []byte(strings.Replace(plantedJSON, "filed", valid, 1)+"}"), 0o600))
				if _, err := store.Get(t.Context(), "key", nil); err != nil {
					t.Errorf("%s, with the %s keys: %v", code, valid, err)
				}
				time.Sleep(time.Minute)
			}
			valid = "third"
			checkRedacted(t, code, store, "the keys of the AWS profile")
			time.Sleep(time.Minute)
			succeed(t, os.Remove(output))
			checkRedacted(t, code, store, "credential_process failed")
		})
	}
}

func TestRolesUseTheNamedEndpoint(t *testing.T) {
	const local, pod = "AWS_ENDPOINT_URL=http://localhost:1 ", "AWS_WEB_IDENTITY_TOKEN_FILE=~/keys AWS_ROLE_ARN=pod "
	for _, test := range []struct{ config, variables, want string }{
		{"", pod + local, "localhost:1"},
		{viaRole + keys, local + "AWS_USE_FIPS_ENDPOINT=true", "localhost:1"},
		{"[default]\nendpoint_url = http://localhost:1\n", pod, "localhost:1"},
		{"", pod + local + "AWS_ENDPOINT_URL_STS=http://localhost:2", "localhost:2"},
		{"", pod + local + "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", "sts.us-east-1.amazonaws.com"},
		{"", pod + "AWS_ENDPOINT_URL=https://s3.us-east-1.amazonaws.com", "sts.us-east-1.amazonaws.com"},
	} {
		var first string
		_, err := openDirect(t, "", account(t, test.config, test.variables), func(w http.ResponseWriter, r *http.Request) {
			first = cmp.Or(first, r.URL.Host)
			cloud(w, r)
		}).Get(t.Context(), "key", nil)
		if first != test.want || err != nil {
			t.Errorf("%+v: got %s, %v", test, first, err)
		}
	}
}

func TestOutageOfSTSAtTheFirstRequest(t *testing.T) {
	for _, test := range []struct {
		status, failures int
		want             string
	}{
		{http.StatusServiceUnavailable, 1, "<nil>"},
		{statusRefused, 1, "<nil>"},
		{http.StatusServiceUnavailable, 10, "try again later"},
		{http.StatusForbidden, 1, "trust policy"},
	} {
		bubble.Test(t, func(t *testing.T) {
			left := test.failures
			getenv := account(t, viaRole+keys, "AWS_ENDPOINT_URL=https://127.0.0.1:1")
			_, err := openDirect(t, loopback, getenv, func(w http.ResponseWriter, r *http.Request) {
				if left--; left >= 0 {
					w.WriteHeader(test.status)
					return
				}
				cloud(w, r)
			}).Get(t.Context(), "key", nil)
			if !strings.Contains(fmt.Sprint(err), test.want) {
				t.Errorf("%+v: got %v", test, err)
			}
		})
	}
}
