package charttest

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// A kubelet runs the scheduled pods and reports their probes. It restarts no container, because a
// process that exits by itself fails the test.
type kubelet struct {
	plane
	t *testing.T

	mu      sync.Mutex          // guards the fields below
	pods    map[string]*sandbox // by name
	held    []string            // pods that may not start
	hosts   []byte              // as last published
	started int
	fewest  int // the fewest processes that have run at once
}

func startKubelet(t *testing.T) *kubelet {
	t.Helper()
	k := &kubelet{plane: startPlane(t), t: t, pods: map[string]*sandbox{}}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for sleep.For(t.Context(), 300*time.Millisecond) == nil {
			var list struct{ Items []manifest }
			err := k.call("GET", core+"/pods", "", &list)
			for i := 0; i < len(list.Items) && err == nil; i++ {
				k.locked(func() { err = k.sync(&list.Items[i]) })
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	return k
}

func (k *kubelet) locked(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
}

func (k *kubelet) hold(pods ...string) { k.locked(func() { k.held = pods }) }

func (k *kubelet) sync(m *manifest) error {
	name, deleted := m.Metadata.Name, m.Metadata.DeletionTimestamp != ""
	switch s := k.pods[name]; {
	case m.Spec.NodeName == "":
	case s == nil && deleted:
		return k.call("DELETE", core+"/pods/"+name, `{"gracePeriodSeconds":0}`, nil)
	case s == nil && slices.Contains(k.held, name):
	case s == nil:
		k.started++
		s = &sandbox{manifest: *m, id: fmt.Sprint("pod", k.started), ip: fmt.Sprint("10.77.1.", k.started)}
		k.pods[name] = s
		return s.start(k.plane)
	case s.exited.Load():
		return k.remove(s)
	case deleted && !s.terminating && s.live:
		s.terminating = true
		_ = s.process.Process.Signal(syscall.SIGTERM) // A killed process may be gone.
	case deleted && !s.live:
		s.killed = true
		_ = s.process.Process.Kill() // likewise
	default:
		return k.probe(s)
	}
	return nil
}

func (k *kubelet) remove(s *sandbox) error {
	if !s.killed && (!s.terminating || !s.process.ProcessState.Success()) {
		return fmt.Errorf("%s has exited: %s", s.Metadata.Name, s.process.ProcessState)
	}
	delete(k.pods, s.Metadata.Name)
	k.fewest = min(k.fewest, len(k.pods))
	if _, err := shell("ip link delete " + s.id); err != nil {
		return err
	}
	if err := k.publish(); err != nil {
		return err
	}
	return k.call("DELETE", core+"/pods/"+s.Metadata.Name, `{"gracePeriodSeconds":0}`, nil)
}

func (k *kubelet) probe(s *sandbox) error {
	container := s.Spec.Containers[0]
	if !s.live {
		s.live = container.StartupProbe.succeeds(s.ip) && container.LivenessProbe.succeeds(s.ip)
		return k.publish()
	}
	if container.ReadinessProbe.succeeds(s.ip) == s.ready {
		return nil
	}
	s.ready = !s.ready
	return k.call("PATCH", core+"/pods/"+s.Metadata.Name+"/status", fmt.Sprintf(
		`{"status":{"phase":"Running","conditions":[{"type":"Ready","status":%q}]}}`, map[bool]string{true: "True", false: "False"}[s.ready]), nil)
}

// publish writes the hosts file that all processes share. A name appears only after its node has begun to log,
// and Go's resolver keeps old contents for five seconds, as a DNS cache would.
func (k *kubelet) publish() error {
	hosts := []byte("127.0.0.1 localhost\n")
	for _, name := range slices.Sorted(maps.Keys(k.pods)) {
		s := k.pods[name]
		if log, err := os.Stat(s.log()); err == nil && log.Size() > 0 {
			hosts = fmt.Appendf(hosts, "%s %s.%s.default.svc.cluster.local %[2]s.outside.test\n", s.ip, s.Spec.Hostname, s.Spec.Subdomain)
		}
	}
	if bytes.Equal(hosts, k.hosts) {
		return nil
	}
	k.hosts = hosts
	return os.WriteFile("hosts", hosts, 0o644)
}

// kill cuts pods off and kills them, as when their machines fail. Their connections stay open.
func (k *kubelet) kill(pods ...string) {
	k.locked(func() {
		for _, name := range pods {
			s := k.pods[name]
			s.killed = true
			run(k.t, "ip link set "+s.id+" down")
			check(k.t, s.process.Process.Kill())
		}
	})
}

// stela runs the command line in a pod, as 'kubectl exec' does.
func (k *kubelet) stela(pod string, arguments ...string) (string, error) {
	var s *sandbox
	if k.locked(func() { s = k.pods[pod] }); s == nil {
		return "", fmt.Errorf("%s does not run", pod)
	}
	return output(s.command(append([]string{"stela"}, arguments...)))
}
