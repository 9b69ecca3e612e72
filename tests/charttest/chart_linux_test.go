package charttest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	install  = `helm install stela "$STELA_CHART" --set image=stela:1,rack.enabled=true,backup.claim=backups,external.domain=outside.test,extraArgs={--segment-bytes=16MiB} `
	upgrade  = `helm upgrade stela "$STELA_CHART" --reuse-values --force-conflicts `
	template = `helm template other "$STELA_CHART" --set image=stela:1 `
)

// A release is the installed chart.
type release struct {
	*kubelet
	login client.Security // from the first CA, which has to stay valid
	load  *load
}

func TestChart(t *testing.T) {
	if !isolate(t) {
		return
	}
	r := &release{kubelet: startKubelet(t)}
	validate(t)
	r.install()
	id := r.cluster().ID
	for _, step := range []struct {
		name  string
		do    func()
		nodes []int
	}{
		{"evict a pod, and roll out while it is down", r.rollOut, []int{1, 2, 3}},
		{"restart all pods at new addresses", func() {
			r.startInOrder(func() { r.kill("stela-0", "stela-1", "stela-2") }, "stela-1", "stela-0", "stela-2")
		}, []int{1, 2, 3}},
		{"lose the first volume", r.loseFirstVolume, []int{1, 2, 3}},
		{"grow with Helm", func() { run(t, upgrade+"--set replicas=5") }, []int{1, 2, 3, 4, 5}},
		{"shrink with kubectl", func() { r.scale(3) }, []int{1, 2, 3}},
		{"grow with old and new volumes", func() { run(t, "kubectl delete pvc data-stela-4"); r.scale(7) }, []int{1, 2, 3, 6, 7, 104, 105}},
		{"shrink by a majority with a rollback, while a pod is down", func() { r.hold("stela-4"); r.kill("stela-4"); run(t, "helm rollback stela 2 --force-conflicts") }, []int{1, 2, 3}},
		{"scale to one and back", r.scaleToOne, []int{1, 2, 3}},
		{"remove the first node by hand", func() { r.exec("cluster remove 1") }, []int{2, 3, 101}},
		{"uninstall and install", func() { r.uninstall(); run(t, install) }, []int{2, 3, 101}},
	} {
		began := time.Now()
		step.do()
		r.settles(step.nodes...)
		r.load.advances(t)
		check(t, equal("cluster", r.cluster().ID, id))
		t.Logf("%s: nodes %v have all %d records (%v)", step.name, step.nodes, r.load.verify(t), time.Since(began).Round(time.Second))
	}
	r.restore()
	t.Logf("lose all volumes and restore: all %d records", r.load.verify(t))
	r.recoverFromOneVolume()
	t.Logf("lose two volumes and recover: all %d records", r.load.verify(t))
	run(t, "stela cert; kubectl create secret tls my-ca --cert certs/ca.pem --key certs/ca.key")
	for _, values := range []string{"security.caSecret=my-ca", "security.enabled=false,external.domain="} {
		r.uninstall()
		run(t, install+"--set "+values)
		r.settles(1, 2, 3)
		r.exec("topic describe load")
		t.Logf("install again with %s", values)
	}
}

func validate(t *testing.T) {
	t.Helper()
	run(t, `helm lint --strict "$STELA_CHART" --set image=stela:1,security.caSecret=ca; echo 'config: {log.retention.ms: 604800000}' >values.yaml`)
	for _, values := range []string{
		"security.enabled=false",
		"security.enabled=false,tier.claim=history",
		"security.enabled=false,tier.location=s3://b/t,tier.credentialsSecret=s3",
		"security.caSecret=ca,replicas=9,storage.className=fast,backup.location=s3://b/p,backup.credentialsSecret=s3,backup.retention=30d," +
			"external.domain=outside.test,external.sourceRanges={10.77.0.0/16},external.annotations.a=b",
	} {
		render := template + "-f values.yaml --set " + values
		run(t, render+" >all.yaml; "+render+" | cmp - all.yaml; grep ms=604800000 all.yaml; kubectl apply --dry-run=server --warnings-as-errors -f all.yaml")
	}
	run(t, renderValues+valuesFile(t, usualValues)+">all.yaml; kubectl apply --dry-run=server --warnings-as-errors -f all.yaml")
	for values, want := range map[string]string{
		"replicas=3": "another CA", "replicas=2": "replicas", "replicaCount=5": "replicaCount", "image=": "needs an image",
		"backup.location=/backup": "outlive", "backup.retention=1d": "no location", "security.enabled=false,external.domain=a.test": "need TLS",
		"tier.location=/tier": "share the tier", "tier.credentialsSecret=s3": "no location", "tier.claim=a,backup.claim=a": "claim of its own",
		"tier.location=s3://b/t,tier.credentialsSecret=a,backup.location=s3://b/p,backup.credentialsSecret=b": "same Secret",
	} {
		rejects(t, template+"--set "+values, want)
	}
}

func (r *release) install() {
	t := r.t
	r.startInOrder(func() { run(t, install+"--set holdFeatureLevel=9") }, "stela-2", "stela-1", "stela-0")
	r.settles(1, 2, 3)
	check(t, equal("zones", run(t, `kubectl get pods --no-headers -o custom-columns=:spec.nodeName | cut -c1 | sort | xargs`), "a b c\n"))
	var err error
	r.login.TLS, err = client.ReadCertificates("pod1/tmp/certs")
	check(t, err)
	rejects(t, "mkdir anonymous; cp pod1/tmp/certs/ca.pem anonymous; stela cluster health --certs anonymous --http 10.77.1.1:9644", "--user")
	rejects(t, upgrade+"--set security.caSecret=other", "would reject the new ones")
	rejects(t, upgrade+"--set fullnameOverride=other", "with an empty one")
	r.checkRacks()
	forgetful := `helm upgrade stela "$STELA_CHART" --set image=stela:2`
	rejects(t, forgetful, "would drop backup")
	rejects(t, forgetful+",unset={backup}", "would drop holdFeatureLevel")
	r.exec(fmt.Sprint("topic create load --partitions ", partitions))
	r.load = startLoad(t, r.login.TLS)
	r.load.advances(t)
	check(t, equal("held level", r.cluster().FeatureLevel, 9))
}

// checkRacks checks that each node has the zone of its machine, which starts the machine's name.
func (r *release) checkRacks() {
	for i := range 3 {
		pod := fmt.Sprint("stela-", i)
		zone := run(r.t, "kubectl get pod "+pod+" -o jsonpath={.spec.nodeName}")[:1]
		out, err := r.stela(pod, "cluster", "config", "get", "broker.rack", "--node", fmt.Sprint(i+1))
		if err != nil || !slices.Contains(strings.Fields(out), zone) {
			r.t.Fatalf("%s is in zone %s, and has %s: %v", pod, zone, out, err)
		}
	}
}

// startInOrder lets each pod that create causes run before the next one starts.
func (r *release) startInOrder(create func(), pods ...string) {
	r.hold(pods...)
	create()
	for i, name := range pods {
		r.hold(pods[i+1:]...)
		r.await("start "+name, func() bool { s := r.pods[name]; return s != nil && s.live && !s.killed })
	}
}

func (r *release) rollOut() {
	evict := func(pod string) error {
		return r.call("POST", core+"/pods/"+pod+"/eviction", fmt.Sprintf(`{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":%q}}`, pod), nil)
	}
	r.locked(func() { r.fewest = 3 })
	r.hold("stela-0")
	r.eventually("evict", func() error { return evict("stela-0") })
	if err := evict("stela-1"); err == nil || !strings.Contains(err.Error(), "disruption budget") {
		r.t.Fatalf("the second eviction: %v", err)
	}
	r.await("stop stela-0", func() bool { return r.pods["stela-0"] == nil })
	run(r.t, upgrade+"--set holdFeatureLevel=0")
	r.logs("stela-2", "keeps serving")
	r.load.advances(r.t)
	r.hold()
	r.settles(1, 2, 3)
	r.locked(func() { check(r.t, equal("the fewest running pods", r.fewest, 2)) })
	r.eventually("raise the level", func() error { return equal("raised", r.cluster().FeatureLevel > 9, true) })
	run(r.t, "! grep 'other users' logs/stela-*")
}

// loseFirstVolume starts the empty pod while no other one can tell it about the cluster.
func (r *release) loseFirstVolume() {
	run(r.t, "kubectl delete pvc data-stela-0 --wait=false")
	r.startInOrder(func() { r.kill("stela-0", "stela-1", "stela-2") }, "stela-0", "stela-2", "stela-1")
	r.logs("stela-0", "the volume is empty: joining")
}

func (r *release) scale(replicas int) {
	run(r.t, fmt.Sprint("kubectl scale statefulset stela --replicas ", replicas))
}

func (r *release) scaleToOne() {
	r.scale(1)
	r.await("stop stela-2", func() bool { return r.pods["stela-2"] == nil })
	r.logs("stela-1", "keeps serving")
	r.load.advances(r.t)
	r.scale(3)
	r.await("restart stela-1", func() bool { s := r.pods["stela-1"]; return s != nil && !s.terminating })
}

func (r *release) uninstall() {
	run(r.t, "helm uninstall stela; kubectl get configmap stela -o yaml | grep ' cluster: '")
	r.await("stop all pods", func() bool { return len(r.pods) == 0 })
}

func (r *release) restore() {
	t := r.t
	r.load.stop()
	r.scale(0)
	r.await("stop all pods", func() bool { return len(r.pods) == 0 })
	run(t, "kubectl delete pvc $(seq -f data-stela-%g 0 8) --ignore-not-found")
	r.startInOrder(func() { r.scale(3) }, "stela-0", "stela-1", "stela-2")
	for _, pod := range []string{"stela-0", "stela-1", "stela-2"} {
		r.logs(pod, "waiting for a node of the cluster")
	}
	_, err := r.stela("stela-0", "restore", "--from", "/backup/stela", "--data", "/var/lib/stela/restored")
	check(t, err)
	r.kill("stela-0")
	r.settles(1, 2, 3)
}

func (r *release) recoverFromOneVolume() {
	r.scale(0)
	r.await("stop all pods", func() bool { return len(r.pods) == 0 })
	volume, err := r.volume("data-stela-1")
	check(r.t, err)
	run(r.t, "kubectl delete pvc data-stela-0 data-stela-2")
	// Root may not recover another user's files, and the pods' user may not reach this test's programs.
	run(r.t, fmt.Sprintf("chown -R 0 %s/node-2; stela recover --data %[1]s/node-2 --accept-loss; chown -R 10001 %[1]s/node-2", volume))
	r.startInOrder(func() { r.scale(3) }, "stela-1", "stela-0", "stela-2")
	r.settles(1, 2, 3)
}

// settles waits until the rollout is complete, and exactly these nodes are healthy.
func (r *release) settles(nodes ...int) {
	r.t.Helper()
	r.eventually("settle", func() error {
		var set struct {
			Metadata struct{ Generation int }
			Status   struct{ ObservedGeneration, Replicas, UpdatedReplicas, ReadyReplicas int }
		}
		err := r.call("GET", "/apis/apps/v1/namespaces/default/statefulsets/stela", "", &set)
		if err := cmp.Or(err, equal("status", fmt.Sprint(set.Status), fmt.Sprintf("{%d %d %[2]d %[2]d}", set.Metadata.Generation, len(nodes)))); err != nil {
			return err
		}
		out, err := r.stela("stela-1", "cluster", "health", "-o", "json")
		var health struct{ Nodes []struct{ Node int } }
		err = cmp.Or(err, json.Unmarshal([]byte(out), &health))
		var found []int
		for _, n := range health.Nodes {
			found = append(found, n.Node)
		}
		slices.Sort(found)
		return cmp.Or(err, equal("nodes", fmt.Sprint(found), fmt.Sprint(nodes)))
	})
}

type cluster struct {
	ID           string `json:"cluster"`
	FeatureLevel int
}

func (r *release) cluster() (c cluster) {
	r.eventually("describe the cluster", func() error {
		body, err := testcluster.Get(r.t.Context(), r.login, "stela-0.outside.test:9644/v1/cluster")
		return cmp.Or(err, json.Unmarshal(body, &c))
	})
	check(r.t, equal("has an ID", c.ID != "", true))
	return c
}

func (r *release) exec(command string) {
	r.t.Helper()
	_, err := r.stela("stela-1", strings.Fields(command)...)
	check(r.t, err)
}

func (r *release) logs(pod, text string) {
	r.t.Helper()
	r.await(pod+" logs "+text, func() bool {
		log, err := os.ReadFile("logs/" + pod)
		return err == nil && strings.Contains(string(log), text)
	})
}

// await waits for a condition on the kubelet's fields.
func (r *release) await(what string, done func() bool) {
	r.t.Helper()
	r.eventually(what, func() (err error) {
		r.locked(func() { err = equal("done", done(), true) })
		return err
	})
}

func (r *release) eventually(what string, attempt func() error) {
	r.t.Helper()
	testcluster.Eventually(r.t, what, func(context.Context) error {
		if r.t.Failed() { // The kubelet or the load has failed.
			r.t.FailNow()
		}
		return attempt()
	})
}
