package certs

import (
	"crypto/ecdsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newAuthority returns a CA that another one has signed, or a root if that is nil.
func newAuthority(t *testing.T, name string, issuer *authority) *authority {
	t.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	key, err := newKey()
	succeed(t, err)
	if issuer == nil {
		issuer = &authority{certificate: template, key: key}
	}
	der, err := issuer.sign(template, key, caValidity)
	succeed(t, err)
	certificate, err := x509.ParseCertificate(der)
	succeed(t, err)
	return &authority{certificate: certificate, key: key}
}

// storeCA writes the key of a CA into a directory, and its certificate followed by those of others.
func storeCA(t *testing.T, folder string, ca *authority, others ...*authority) {
	t.Helper()
	listed := encodeCertificate(ca.certificate.Raw)
	for _, other := range others {
		listed = append(listed, encodeCertificate(other.certificate.Raw)...)
	}
	key, err := encodeKey(ca.key.(*ecdsa.PrivateKey))
	succeed(t, err)
	succeed(t, writeFile(filepath.Join(folder, caFile), listed, 0o600))
	succeed(t, writeFile(filepath.Join(folder, caKeyFile), key, 0o600))
}

var oneNode = Set{Nodes: map[int32][]string{1: {"a"}}, Clients: []string{"admin"}}

// startPod issues the certificates of a pod, whose directory is empty at each start.
func startPod(t *testing.T, secret, volume string) *Issuer {
	t.Helper()
	pod := &Issuer{
		CA: secret, Folder: t.TempDir(), Set: oneNode, TrustFile: filepath.Join(volume, "trust"),
		Logger: slog.New(slog.DiscardHandler),
	}
	succeed(t, pod.Refresh())
	return pod
}

// vouches reports whether the ca.pem in one directory accepts the node's certificate in another.
func vouches(t *testing.T, verifier, shown string) bool {
	t.Helper()
	cas, _, err := readCAs(filepath.Join(verifier, caFile))
	succeed(t, err)
	file := filepath.Join(shown, nodeFile(1))
	pair, err := loadPair(file, file)
	succeed(t, err)
	return cas.verify(&pair) == nil
}

func TestCertificatesIncludeTheirIntermediates(t *testing.T) {
	root, unrelated := newAuthority(t, "root", nil), newAuthority(t, "unrelated", nil)
	company := newAuthority(t, "company", root)
	team := newAuthority(t, "team", company)
	client := t.TempDir()
	storeCA(t, client, root)
	for name, test := range map[string]struct {
		listed []*authority
		want   int // certificates in an issued file
	}{
		"a root":                       {[]*authority{root, unrelated}, 1},
		"an intermediate alone":        {[]*authority{company}, 2},
		"an intermediate and its root": {[]*authority{company, root}, 2},
		"two intermediates":            {[]*authority{team, root, unrelated, company}, 3},
	} {
		check := func(step, folder string) {
			for _, file := range []string{filepath.Join(folder, nodeFile(1)), filepath.Join(folder, clientFile)} {
				if pair, err := loadPair(file, file); err != nil || len(pair.Certificate) != test.want {
					t.Errorf("%s, %s: %s has %d certificates: %v", name, step, file, len(pair.Certificate), err)
				}
			}
			if !vouches(t, client, folder) {
				t.Errorf("%s, %s: a client that trusts only the root rejects the node", name, step)
			}
		}
		folder := t.TempDir()
		storeCA(t, folder, test.listed[0], test.listed[1:]...)
		_, err := Create(folder, oneNode)
		succeed(t, err)
		check("created", folder)
		_, err = Renew(folder, 0)
		succeed(t, err)
		check("renewed", folder)
		check("in a pod", startPod(t, folder, t.TempDir()).Folder)
	}
}

func TestReplacedCAOverlapsWithTheNewOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		oldSecret, earlySecret, lateSecret, volume := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
		old, next := newAuthority(t, "stela CA", nil), newAuthority(t, "stela CA", nil)
		for _, secret := range []string{oldSecret, earlySecret, lateSecret} {
			storeCA(t, secret, old)
		}
		oldClient := startPod(t, oldSecret, t.TempDir()).Folder
		early, late := startPod(t, earlySecret, volume), startPod(t, lateSecret, t.TempDir())
		run := func(span, step time.Duration) {
			t.Helper()
			for range span / step {
				time.Sleep(step)
				for _, pod := range []*Issuer{early, late} {
					succeed(t, pod.Refresh())
					if !vouches(t, early.Folder, late.Folder) || !vouches(t, late.Folder, early.Folder) {
						t.Fatal("the pods reject each other")
					}
				}
			}
		}
		// The daily renewal falls into the time in which only one pod has seen the new key.
		time.Sleep(reissueInterval - time.Minute)
		storeCA(t, earlySecret, next)
		run(2*time.Minute, time.Minute)
		storeCA(t, lateSecret, next)
		run(time.Minute, time.Minute)
		early = startPod(t, earlySecret, volume)
		run(switchDelay, time.Minute)
		if !vouches(t, lateSecret, late.Folder) {
			t.Error("the running pod has no certificate of the new CA")
		}

		run(overlap-time.Hour, time.Hour)
		early = startPod(t, earlySecret, volume) // A restart neither ends nor prolongs the overlap.
		if !vouches(t, early.Folder, oldClient) || !vouches(t, late.Folder, oldClient) {
			t.Error("the old CA is not trusted during the overlap")
		}
		run(time.Hour, time.Hour)
		if vouches(t, early.Folder, oldClient) || vouches(t, late.Folder, oldClient) {
			t.Error("the old CA is trusted after the overlap")
		}
	})
}

func TestOverlapEndsEarly(t *testing.T) {
	old, next := newAuthority(t, "old", nil), newAuthority(t, "next", nil)
	for name, end := range map[string]func(file string) error{
		"the file is deleted": os.Remove,
		"the file is damaged": func(file string) error { return os.WriteFile(file, []byte("{"), 0o600) },
	} {
		secret, volume := t.TempDir(), t.TempDir()
		storeCA(t, secret, old)
		first := startPod(t, secret, volume)
		storeCA(t, secret, next)
		succeed(t, end(startPod(t, secret, volume).TrustFile))
		if vouches(t, startPod(t, secret, volume).Folder, first.Folder) {
			t.Errorf("%s, and the old CA is still trusted", name)
		}
	}
}

func TestCAThatLeavesTheListHasNoOverlap(t *testing.T) {
	own, other := newAuthority(t, "own", nil), newAuthority(t, "other", nil)
	secret, otherSecret := t.TempDir(), t.TempDir()
	storeCA(t, secret, own, other)
	storeCA(t, otherSecret, other)
	pod, client := startPod(t, secret, t.TempDir()), startPod(t, otherSecret, t.TempDir()).Folder
	before := vouches(t, pod.Folder, client)
	storeCA(t, secret, own)
	succeed(t, pod.Refresh())
	if after := vouches(t, pod.Folder, client); !before || after {
		t.Errorf("the other CA was trusted: %v, and is trusted: %v", before, after)
	}
}
