package charttest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	apiHost = "10.77.0.1"
	apiURL  = "https://" + apiHost + ":6443"
	core    = "/api/v1/namespaces/default"
)

// isolate runs the test again in namespaces of its own, which end with all their processes and mounts.
// It reports whether the caller is that second run, whose working directory is then a temporary one.
func isolate(t *testing.T) bool {
	t.Helper()
	if os.Getenv("STELA_CHART") != "" && os.Getpid() == 1 {
		return true
	}
	tools := os.Getenv("STELA_KUBERNETES")
	if tools == "" {
		const text = "NOT TESTED: the chart needs root and Kubernetes' programs: run 'make chart'"
		if os.Getenv("CI") == "true" {
			t.Fatal(text)
		}
		t.Skip(text)
	}
	chart, err := filepath.Abs("../../packaging/helm/stela")
	check(t, err)
	self, err := os.Executable()
	check(t, err)
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--pid", "--mount-proc", "--kill-child", self, "-test.v", "-test.timeout=15m", "-test.run=^"+t.Name()+"$")
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), os.Stdout, os.Stderr
	cmd.Env = []string{
		"PATH=" + tools + ":" + os.Getenv("STELA_TEST_PROGRAMS") + ":" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "KUBECONFIG=kubeconfig", "STELA_CHART=" + chart,
	}
	check(t, cmd.Run())
	return false
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func shell(script string) (string, error) { return output(exec.Command("sh", "-ec", script)) }

func output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return string(out), err
}

func run(t *testing.T, script string) string {
	t.Helper()
	out, err := shell(script)
	check(t, err)
	return out
}

func rejects(t *testing.T, script, want string) {
	t.Helper()
	if out, err := shell(script); err == nil || !strings.Contains(out, want) {
		t.Fatalf("%s: want an error with %q, got %s", script, want, out)
	}
}

// A plane is a client of the control plane, with all permissions.
type plane struct{ web *http.Client }

func startPlane(t *testing.T) plane {
	t.Helper()
	_, err := certs.Create("plane", certs.Set{Nodes: map[int32][]string{1: {apiHost}}})
	check(t, err)
	run(t, `mkdir logs volumes etcd; echo 127.0.0.1 localhost >hosts; echo nameserver 127.0.0.1 >resolv.conf
		mount --bind hosts /etc/hosts; mount --bind resolv.conf /etc/resolv.conf; mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs etcd
		ip link set lo up; ip link add name pods address 02:00:00:00:00:01 type bridge; ip address add `+apiHost+`/16 dev pods; ip link set pods up
		echo test,admin,admin,system:masters >tokens
		kubectl config set-cluster test --server `+apiURL+` --certificate-authority plane/ca.pem
		kubectl config set-credentials test --token test
		kubectl config set-context test --cluster test --user test --namespace default; kubectl config use-context test
		etcd --data-dir etcd/data >logs/etcd 2>&1 &
		kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address `+apiHost+` --service-cluster-ip-range 10.78.0.0/24 \
			--tls-cert-file plane/node-1.pem --tls-private-key-file plane/node-1.pem --token-auth-file tokens --authorization-mode RBAC \
			--service-account-issuer test --service-account-key-file plane/ca.pem --service-account-signing-key-file plane/ca.key \
			--disable-admission-plugins TaintNodesByCondition >logs/apiserver 2>&1 &`)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(run(t, "tail -n 30 logs/* | cut -c -400"))
		}
	})
	trust, err := client.ReadCertificates("plane")
	check(t, err)
	p := plane{&http.Client{Transport: &http.Transport{TLSClientConfig: trust}}}
	testcluster.Eventually(t, "start the API server", func(context.Context) error { return p.call("GET", "/readyz", "", nil) })
	run(t, `common='--kubeconfig kubeconfig --leader-elect=false --secure-port 0'
		kube-scheduler $common >logs/scheduler 2>&1 &
		kube-controller-manager $common --controllers statefulset,disruption,garbagecollector,persistentvolume-binder,pvc-protection >logs/controllers 2>&1 &
		kubectl label namespace default pod-security.kubernetes.io/enforce=restricted`)
	p.addHardware(t)
	return p
}

// addHardware adds six machines in three zones, their volumes, and a claim for backups.
func (p plane) addHardware(t *testing.T) {
	t.Helper()
	for i := range 6 {
		check(t, p.call("POST", "/api/v1/nodes", fmt.Sprintf(`{"status":{"capacity":{"cpu":"8","memory":"32Gi","pods":"9"}},
			"metadata":{"name":"%c%d","labels":{"topology.kubernetes.io/zone":"%[1]c","kubernetes.io/hostname":"%[1]c%[2]d"}}}`, 'a'+i/2, i), nil))
	}
	for i := range 20 {
		check(t, p.call("POST", "/api/v1/persistentvolumes", fmt.Sprintf(`{"metadata":{"name":"v%d"},
			"spec":{"capacity":{"storage":"100Gi"},"accessModes":["ReadWriteOnce","ReadWriteMany"],"hostPath":{"path":"/volumes/v%[1]d"}}}`, i), nil))
	}
	check(t, p.call("POST", core+"/persistentvolumeclaims",
		`{"metadata":{"name":"backups"},"spec":{"accessModes":["ReadWriteMany"],"resources":{"requests":{"storage":"1Gi"}}}}`, nil))
}

func (p plane) call(method, path, body string, result any) error {
	request, err := http.NewRequestWithContext(context.Background(), method, apiURL+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer test")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := p.web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s %s: %s", method, path, b)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(b, result)
}

// volume returns the directory of a claim.
func (p plane) volume(claim string) (string, error) {
	var bound struct{ Spec struct{ VolumeName string } }
	err := p.call("GET", core+"/persistentvolumeclaims/"+claim, "", &bound)
	return filepath.Join("volumes", bound.Spec.VolumeName), err
}
