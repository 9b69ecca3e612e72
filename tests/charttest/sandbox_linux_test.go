package charttest

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// A manifest has the fields of a pod that the test carries out.
type manifest struct {
	Metadata struct{ Name, UID, DeletionTimestamp string }
	Spec     struct {
		NodeName, Hostname, Subdomain, ServiceAccountName string
		SecurityContext                                   struct{ RunAsUser, RunAsGroup, FSGroup int }
		Volumes                                           []volume
		Containers                                        []struct {
			Command, Args []string
			Env           []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}
			VolumeMounts                                []struct{ Name, MountPath string }
			StartupProbe, LivenessProbe, ReadinessProbe probe
		}
	}
}

type volume struct {
	Name                  string
	Projected             *struct{} // the service account
	PersistentVolumeClaim struct{ ClaimName string }
	Secret                struct {
		SecretName  string
		DefaultMode os.FileMode
		Items       []struct{ Key, Path string }
	}
}

type probe struct {
	HTTPGet struct {
		Scheme, Path string
		Port         int
	}
	TimeoutSeconds int
}

// succeeds probes as the kubelet does: without a login, and without checking the certificate.
func (p probe) succeeds(ip string) bool {
	web := http.Client{
		Timeout:   time.Duration(p.TimeoutSeconds) * time.Second,
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
	}
	response, err := web.Get(fmt.Sprintf("%s://%s:%d%s", p.HTTPGet.Scheme, ip, p.HTTPGet.Port, p.HTTPGet.Path))
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

// A sandbox runs one pod. No other pod ever gets its address.
type sandbox struct {
	manifest
	id, ip  string // The ID names the root directory, the network namespace and the link.
	process *exec.Cmd
	exited  atomic.Bool

	live, ready, terminating, killed bool // guarded by kubelet.mu
}

func (s *sandbox) log() string { return "logs/" + s.Metadata.Name }

func (s *sandbox) start(p plane) error {
	_, err := shell(fmt.Sprintf(`id=%s; ip netns add $id; ip link add name $id up master pods type veth peer name eth0 netns $id
		ip -n $id address add %s/16 dev eth0; ip -n $id link set eth0 up; ip -n $id link set lo up
		umask 022; mkdir -p $id/etc $id/proc $id/usr/local/bin; cp resolv.conf $id/etc; ln hosts $id/etc; mount --bind /proc $id/proc
		touch $id/usr/local/bin/stela; mount --bind "$(command -v stela)" $id/usr/local/bin/stela`, s.id, s.ip))
	if err != nil {
		return err
	}
	container := s.Spec.Containers[0]
	for _, mount := range container.VolumeMounts {
		i := slices.IndexFunc(s.Spec.Volumes, func(v volume) bool { return v.Name == mount.Name })
		if err := s.mount(p, s.Spec.Volumes[i], s.id+mount.MountPath); err != nil {
			return err
		}
	}
	log, err := os.Create(s.log())
	if err != nil {
		return err
	}
	defer log.Close()
	s.process = s.command(slices.Concat(container.Command, container.Args))
	s.process.Stdout, s.process.Stderr = log, log
	if err := s.process.Start(); err != nil {
		return err
	}
	go func() { // ends with the process
		_ = s.process.Wait() // The kubelet reads the exit status.
		s.exited.Store(true)
	}()
	return nil
}

// mount fills a directory, and applies fsGroup to all files, as some volume drivers do at every start.
func (s *sandbox) mount(p plane, v volume, target string) error {
	if err := os.MkdirAll(target, 0o755); err != nil {
		return err
	}
	script := "chmod 777 $to"
	switch {
	case v.PersistentVolumeClaim.ClaimName != "":
		source, err := p.volume(v.PersistentVolumeClaim.ClaimName)
		if err != nil {
			return err
		}
		script = fmt.Sprintf("mkdir -p %s/lost+found; mount --bind %[1]s $to; retry chmod -R g+rwX $to; chmod g+s $to", source)
	case v.Projected != nil:
		var request struct{ Status struct{ Token string } }
		if err := p.call("POST", core+"/serviceaccounts/"+s.Spec.ServiceAccountName+"/token", "{}", &request); err != nil {
			return err
		}
		script = "cp plane/ca.pem $to/ca.crt; printf default >$to/namespace; printf " + request.Status.Token + " >$to/token"
	case v.Secret.SecretName != "":
		var secret struct{ Data map[string][]byte }
		if err := p.call("GET", core+"/secrets/"+v.Secret.SecretName, "", &secret); err != nil {
			return err
		}
		for _, item := range v.Secret.Items {
			if err := os.WriteFile(filepath.Join(target, item.Path), secret.Data[item.Key], v.Secret.DefaultMode); err != nil {
				return err
			}
		}
		script = "chmod 555 $to"
	}
	// Other pods may delete files of a shared volume meanwhile.
	const retry = `retry() { "$@" || "$@" || "$@"; }; `
	_, err := shell(retry + fmt.Sprintf("to=%s; %s; retry chgrp -R %d $to", target, script, s.Spec.SecurityContext.FSGroup))
	return err
}

// command returns a command that runs inside the pod.
func (s *sandbox) command(arguments []string) *exec.Cmd {
	user := s.Spec.SecurityContext
	enter := fmt.Sprintf(`hostname %s; exec chroot --userspec %d:%d --groups %d %s "$@"`, s.Spec.Hostname, user.RunAsUser, user.RunAsGroup, user.FSGroup, s.id)
	cmd := exec.Command("nsenter", "--net=/run/netns/"+s.id, "unshare", "--uts", "sh", "-ec", enter, "sh")
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin", "STELA_DATA=/var/lib/stela", "KUBERNETES_SERVICE_HOST=" + apiHost, "KUBERNETES_SERVICE_PORT=6443"}
	var references []string
	for _, variable := range s.Spec.Containers[0].Env {
		switch variable.ValueFrom.FieldRef.FieldPath {
		case "metadata.name":
			variable.Value = s.Metadata.Name
		case "spec.nodeName":
			variable.Value = s.Spec.NodeName
		}
		cmd.Env, references = append(cmd.Env, variable.Name+"="+variable.Value), append(references, "$("+variable.Name+")", variable.Value)
	}
	for _, argument := range arguments {
		cmd.Args = append(cmd.Args, strings.NewReplacer(references...).Replace(argument))
	}
	return cmd
}
