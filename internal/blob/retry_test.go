package blob_test

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A direct transport calls a handler and never dials, so it works for any host and in virtual time.
type direct http.HandlerFunc

// statusRefused makes a direct transport fail as if no server listened.
const statusRefused = 999

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if d(w, r); w.Code == statusRefused {
		return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
	}
	return w.Result(), r.Context().Err()
}

func openDirect(t *testing.T, query string, getenv func(string) string, handler direct) blob.Store {
	t.Helper()
	store := open(t, "s3://backups?"+query, getenv)
	blob.SetTransport(store, handler)
	return store
}

const loopback = "endpoint=https://127.0.0.1:1"

func serveAnything(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodDelete {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	serveObject(w, "<ListBucketResult/>")
}

func TestOutageOfMinutes(t *testing.T) {
	for _, status := range []int{503, 500, 429, statusRefused} {
		bubble.Test(t, func(t *testing.T) {
			var until time.Time
			var requests, reports int
			store := openDirect(t, loopback, account(t, "", envKeys), func(w http.ResponseWriter, r *http.Request) {
				if requests++; time.Now().Before(until) {
					w.WriteHeader(status)
				} else {
					serveAnything(w, r)
				}
			})
			succeed(t, store.Delete(t.Context(), "key"))
			ctx := blob.WithRetryReport(t.Context(), func(error) { reports++ })
			for name, call := range operations(store) {
				until, requests, reports = time.Now().Add(4*time.Minute), 0, 0
				if err := call(ctx); err != nil || requests > 60 || reports < 20 {
					t.Errorf("%s with status %d: %d requests, %d reports, %v", name, status, requests, reports, err)
				}
				until = time.Now().Add(6 * time.Minute)
				if err := call(ctx); !errors.Is(err, blob.ErrGaveUp) {
					t.Errorf("%s with a lasting status %d: %v", name, status, err)
				}
			}
		})
	}
}

func TestUnansweredAndSlowRequests(t *testing.T) {
	for name := range methods {
		bubble.Test(t, func(t *testing.T) {
			const slow = 15 * time.Second
			delays := []time.Duration{time.Hour, 0, slow, slow, slow, slow}
			call := operations(openDirect(t, loopback, account(t, "", envKeys), func(w http.ResponseWriter, r *http.Request) {
				select {
				case <-r.Context().Done():
				case <-time.After(delays[0]):
					serveAnything(w, r)
				}
				delays = delays[1:]
			}))[name]
			// The second call learns that the server is slow, so the third one needs a single request.
			for _, limit := range []time.Duration{6 * time.Second, 32 * time.Second, slow} {
				began := time.Now()
				if err := call(t.Context()); err != nil || time.Since(began) > limit {
					t.Errorf("%s took %s, want at most %s: %v", name, time.Since(began), limit, err)
				}
			}
		})
	}
}

func TestMistakesAreNotRetriedForMinutes(t *testing.T) {
	for _, test := range []struct {
		status         int
		location, want string
	}{
		{statusRefused, "", "refused"},
		{403, "", "policy"},
		{307, "/key", "redirects more than"},
		{307, "http://127.0.0.1:1/key", "lacks TLS"},
		{302, "/login", "other than the object"},
	} {
		bubble.Test(t, func(t *testing.T) {
			began := time.Now()
			checkFailures(t, openDirect(t, loopback, account(t, "", envKeys), func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Location", test.location)
				w.WriteHeader(test.status)
			}), test.want, "Put")
			if spent := time.Since(began); spent > 30*time.Second {
				t.Errorf("%s: took %s", test.want, spent)
			}
		})
	}
}

func TestHostAndRegionOfRequests(t *testing.T) {
	for _, test := range []struct{ query, config, want string }{
		{"endpoint=https://s3.eu-west-1.amazonaws.com", "", "eu-west-1.amazonaws.com/key id eu-west-1"},
		{"endpoint=https://s3-fips.us-west-2.amazonaws.com", "region = eu-west-1", "s3-fips.us-west-2.amazonaws.com/key id us-west-2"},
		{"", "region = eu-west-2", "eu-west-2.amazonaws.com/key id eu-west-2"},
		{"region=eu-west-9", "", "//backups.s3.dualstack.eu-west-9.amazonaws.com/key id eu-west-9"},
		{"region=eu-west-9&addressing=path", "use_dualstack_endpoint = false", "//s3.eu-west-9.amazonaws.com/backups/key"},
		{"endpoint=https://s3.eu-west-9.amazonaws.com", "", ".eu-west-9.amazonaws.com/key id eu-west-9"},
		{"region=cn-south-9", "", ".cn-south-9.amazonaws.com.cn/key id cn-south-9"},
		{"region=eusc-de-east-1", "", ".eusc-de-east-1.amazonaws.eu/key id eusc-de-east-1"},
		{"region=us-isof-south-1", "", "//backups.s3.us-isof-south-1.csp.hci.ic.gov/key"},
		{"region=auto", "", ".us-east-1.amazonaws.com/key"}, // That host names the bucket's true region.
		{"endpoint=http://localhost&addressing=virtual", "", "//backups.localhost/key"},
		{"", "endpoint_url = http://localhost\ns3 =\n  addressing_style = virtual\nregion = r", "//backups.localhost/key id r"},
		{"", "services = own\n[services own]\ns3 =\n  endpoint_url = http://localhost:1", "//localhost:1/backups/key"},
	} {
		store := openDirect(t, test.query, account(t, "[default]\n"+test.config, envKeys), func(w http.ResponseWriter, r *http.Request) {
			serveObject(w, r.URL.String()+" "+signedAs(r))
		})
		if got, err := store.Get(t.Context(), "key", nil); !strings.Contains(string(got), test.want) {
			t.Errorf("%+v: got %s, %v", test, got, err)
		}
	}
}

func TestFIPSAndDualStackEndpoints(t *testing.T) {
	const fips, dual, role = "AWS_USE_FIPS_ENDPOINT=true ", "AWS_USE_DUALSTACK_ENDPOINT=TRUE ", "role_arn = r\nsource_profile = base\n"
	for _, test := range []struct{ query, config, variables, want string }{
		{"", "", envKeys + fips, "backups.s3-fips.us-west-2.amazonaws.com"},
		{"", "use_fips_endpoint = true", envKeys + dual, "backups.s3-fips.dualstack.us-west-2.amazonaws.com"},
		{"", "use_fips_endpoint = true", envKeys + "AWS_USE_FIPS_ENDPOINT=false", "backups.s3.dualstack.us-west-2.amazonaws.com"},
		{"", "use_dualstack_endpoint = false", envKeys, "backups.s3.us-west-2.amazonaws.com"},
		{"", "s3 =\n  use_dualstack_endpoint = false", envKeys, "backups.s3.us-west-2.amazonaws.com"},
		{"region=us-east-2", "", envKeys + fips, "backups.s3-fips.us-east-2.amazonaws.com backups.s3-fips.us-west-2.amazonaws.com"},
		{"endpoint=http://localhost", "", envKeys + fips + dual, "localhost"},
		{"", role, fips, "sts-fips.us-west-2.amazonaws.com backups.s3-fips.us-west-2.amazonaws.com"},
		{"", role, dual, "sts.us-west-2.api.aws backups.s3.dualstack.us-west-2.amazonaws.com"},
	} {
		var hosts []string
		getenv := account(t, "[default]\nregion = us-west-2\n"+test.config, test.variables+" AWS_EC2_METADATA_DISABLED=true")
		_, err := openDirect(t, test.query, getenv, func(w http.ResponseWriter, r *http.Request) {
			if hosts = append(hosts, r.URL.Host); strings.HasSuffix(signedAs(r), "us-east-2") {
				w.Header().Set("X-Amz-Bucket-Region", "us-west-2")
				w.WriteHeader(http.StatusMovedPermanently)
				return
			}
			cloud(w, r)
		}).Get(t.Context(), "key", nil)
		if got := strings.Join(hosts, " "); got != test.want || err != nil {
			t.Errorf("%+v: got %s, %v", test, got, err)
		}
	}
}

func TestRetrySettings(t *testing.T) {
	for _, test := range []struct {
		config, variables, want string
		requests                int // 0 for any number
	}{
		{"max_attempts = 7", "AWS_MAX_ATTEMPTS=1", "AWS_MAX_ATTEMPTS", 1},
		{"max_attempts = 7", "", "max_attempts", 7},
		{"retry_mode = adaptive", "", "AWS_RETRY_MODE or retry_mode has no effect", 0},
	} {
		bubble.Test(t, func(t *testing.T) {
			requests, said := 0, ""
			store := openDirect(t, loopback, account(t, "[default]\n"+test.config, envKeys+test.variables), func(w http.ResponseWriter, _ *http.Request) {
				requests++
				w.WriteHeader(http.StatusServiceUnavailable)
			})
			err := store.Delete(blob.WithRetryReport(t.Context(), func(err error) { said = err.Error() }), "key")
			if !errors.Is(err, blob.ErrGaveUp) || !strings.Contains(said+err.Error(), test.want) || test.requests > 0 && requests != test.requests {
				t.Errorf("%+v: %d requests, %s, %v", test, requests, said, err)
			}
		})
	}
}

func TestMalformedSettingsAreRejected(t *testing.T) {
	for _, variable := range []string{"AWS_USE_FIPS_ENDPOINT=yes", "AWS_USE_DUALSTACK_ENDPOINT=on", "AWS_MAX_ATTEMPTS=0", "AWS_MAX_ATTEMPTS=many"} {
		name, _, _ := strings.Cut(variable, "=")
		if _, err := blob.Open("s3://backups?"+loopback, account(t, "", envKeys+variable)); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", variable, err)
		}
	}
}

func TestDisabledMetadataServiceIsNotAsked(t *testing.T) {
	getenv := account(t, "", "AWS_EC2_METADATA_DISABLED=true AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:1")
	store := openDirect(t, "", getenv, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("a request went to %s", r.URL) })
	checkFailures(t, store, "no credentials", "Get")
}
