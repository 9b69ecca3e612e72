package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"
)

// Renew replaces the certificates of nodes and clients in a folder, and that of the order services, by new ones for the same names and
// hosts. It returns none if the folder has none of nodes or clients.
func Renew(folder string, validity time.Duration) ([]Created, error) {
	files, err := issuedFiles(folder)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	if validity == 0 {
		validity = DefaultValidity
	}
	ca, _, err := openCA(folder, clusterOf(folder))
	if err != nil {
		return nil, err
	}
	service := filepath.Join(folder, serviceFile)
	if there, err := readLeaf(service); err == nil && there.CheckSignatureFrom(ca.certificate) == nil { // else it is renewed elsewhere
		files = append(files, service)
	}
	old := make([]*x509.Certificate, len(files))
	for i, file := range files { // all, before the first is replaced
		if old[i], err = readLeaf(file); err != nil {
			return nil, err
		}
		if err := old[i].CheckSignatureFrom(ca.certificate); err != nil {
			return nil, fmt.Errorf("%s does not come from %s, so it is renewed elsewhere: %w", file, filepath.Join(folder, caFile), err)
		}
	}
	all := make([]Created, 0, len(files))
	for i, file := range files {
		identity, _ := NodeOf(old[i]) // none: not a node's
		// The kind of file says what the certificate is for: one that was made elsewhere without a usage would be valid for everything.
		set := issued{file: file, name: old[i].Subject.CommonName, hosts: Hosts(old[i]), usage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
		switch {
		case identity.Node != 0:
			set.uri = identity.uri()
			set.usage = append(set.usage, x509.ExtKeyUsageServerAuth)
		case file == service:
			set.usage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		}
		c, err := ca.issue(set, validity)
		if err != nil {
			return all, err
		}
		all = append(all, c)
	}
	return all, nil
}

// Hosts returns the names and IP addresses that a certificate is valid for.
func Hosts(certificate *x509.Certificate) []string {
	hosts := slices.Clone(certificate.DNSNames)
	for _, ip := range certificate.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// NodeCertificate returns the certificate of a node in a folder. The error wraps fs.ErrNotExist if there is none.
func NodeCertificate(folder string, node int32) (*x509.Certificate, error) {
	certificate, err := readLeaf(filepath.Join(folder, nodeFile(node)))
	if errors.Is(err, fs.ErrNotExist) {
		return readLeaf(filepath.Join(folder, sharedFile))
	}
	return certificate, err
}

// HasClient reports whether a folder has a client's certificate.
func HasClient(folder string) bool { return exists(filepath.Join(folder, clientFile)) }

// CanIssue reports whether certificates can be made in a folder: it has the key of its CA, or no CA yet.
func CanIssue(folder string) bool {
	return exists(filepath.Join(folder, caKeyFile)) || !exists(filepath.Join(folder, caFile))
}

// issuedFiles returns the files of nodes and clients in a folder.
func issuedFiles(folder string) ([]string, error) {
	var files []string
	for _, pattern := range []string{"node*.pem", "client*.pem"} {
		found, err := filepath.Glob(filepath.Join(folder, pattern))
		if err != nil {
			return nil, err
		}
		files = append(files, found...)
	}
	return files, nil
}

func readLeaf(file string) (*x509.Certificate, error) {
	pair, err := loadPair(file, file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return pair.Leaf, nil
}

// clusterOf returns the cluster's name in a folder's certificates, so that those of new nodes fit; without any, the default.
func clusterOf(folder string) string {
	files, _ := issuedFiles(folder)
	for _, file := range files {
		if certificate, err := readLeaf(file); err == nil {
			if identity, err := NodeOf(certificate); err == nil {
				return identity.Cluster
			}
		}
	}
	return "stela"
}

// fileOfClient returns where the certificate of a client goes. The first client's is client.pem, which nobody else's replaces.
func fileOfClient(folder, name string, only bool) string {
	file := filepath.Join(folder, clientFile)
	own := filepath.Join(folder, "client-"+name+".pem")
	if !only || exists(own) {
		return own
	}
	if there, err := readLeaf(file); err == nil && there.Subject.CommonName != name {
		return own
	}
	return file
}
