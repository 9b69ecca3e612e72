// Package charttest tests the Helm chart for 'make chart'. Helm, etcd and Kubernetes' API server, scheduler
// and controllers are real. The test does the work of the kubelet and of DNS: it runs each pod's
// command as a process with its own network, host name, root directory and user.
package charttest
