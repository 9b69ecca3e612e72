package certs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"
)

// In Kubernetes, all pods issue their own certificates from one CA, whose key may be replaced while they run. Each
// pod sees the new key at another time. A pod therefore first trusts both CAs, changes its own certificates once its
// peers must trust the new CA too, and stops trusting the old one much later.

const (
	// RefreshInterval is how often Issuer.Refresh should be called.
	RefreshInterval = 10 * time.Second
	// switchDelay is well above the two minutes in which a kubelet updates a mounted Secret.
	switchDelay = 5 * time.Minute
	// overlap is how long a replaced CA stays trusted, so that clients can change their certificates.
	overlap = 24 * time.Hour
	// reissueInterval is how often the certificates are issued again, and so take up a renewed CA.
	reissueInterval = 24 * time.Hour
)

// An Issuer keeps the certificates in a directory in line with a CA in another one. It is used by one goroutine at a
// time.
type Issuer struct {
	CA     string // the directory with ca.pem and ca.key
	Folder string
	Set    Set
	// TrustFile remembers the trusted CAs across restarts, which empty Folder. It has no secrets.
	TrustFile string
	Logger    *slog.Logger

	trust     trust
	issuedAt  time.Time
	issuedKey []byte // the public key of the CA that has signed the present certificates
}

// A trust is what an Issuer has put into ca.pem.
type trust struct {
	Key      []byte    `json:"key"`               // the public key of the present CA
	Current  string    `json:"current"`           // the certificates in its file, in PEM format
	Former   string    `json:"former,omitempty"`  // those of the replaced CAs, until the overlap ends
	Replaced time.Time `json:"replaced,omitzero"` // when this issuer first saw the present key after another one
}

// Refresh updates ca.pem, and issues the certificates if they are due. At the first call they always are.
func (i *Issuer) Refresh() error {
	ca, err := readCA(i.CA)
	if err != nil {
		return err
	}
	if !ca.certificate.IsCA {
		return fmt.Errorf("the certificate in %s cannot sign others: "+
			"use that of a CA, such as ca.pem from 'stela cert'", i.CA)
	}
	if err := i.Set.prepare(i.Folder); err != nil {
		return err
	}
	if err := i.updateTrust(ca); err != nil {
		return err
	}
	if !i.isDue() {
		return nil
	}
	if _, err := ca.issueSet(i.Folder, i.Set); err != nil {
		return err
	}
	i.issuedAt, i.issuedKey = time.Now(), i.trust.Key
	return nil
}

func (i *Issuer) isDue() bool {
	switch {
	case i.issuedAt.IsZero():
		return true
	case !bytes.Equal(i.issuedKey, i.trust.Key):
		return time.Since(i.trust.Replaced) >= switchDelay
	}
	return time.Since(i.issuedAt) >= reissueInterval
}

// updateTrust writes ca.pem at the first call, and whenever the trusted CAs change.
func (i *Issuer) updateTrust(ca *authority) error {
	isFirst, before := i.trust.Key == nil, i.trust
	if isFirst {
		before = i.readTrust()
	}
	next := before.after(ca)
	changed := next.Current != before.Current || next.Former != before.Former
	if !changed && !isFirst {
		return nil
	}
	if err := writeFile(filepath.Join(i.Folder, caFile), []byte(next.Current+next.Former), 0o644); err != nil {
		return err
	}
	i.trust = next
	if next.Former != "" {
		i.Logger.Info("the CA was replaced, and the former one is still trusted", "until", next.Replaced.Add(overlap))
	}
	if changed {
		i.writeTrust()
	}
	return nil
}

// after returns the trust once a CA has been read.
func (t trust) after(ca *authority) trust {
	key := ca.certificate.RawSubjectPublicKeyInfo
	if time.Since(t.Replaced) >= overlap {
		t.Former = ""
	}
	if t.Key != nil && !bytes.Equal(t.Key, key) {
		t.Former, t.Replaced = t.Current+t.Former, time.Now()
	}
	var listed []byte
	for _, der := range ca.listed {
		listed = append(listed, encodeCertificate(der)...)
	}
	t.Key, t.Current = key, string(listed)
	return t
}

// readTrust only logs an error, as does writeTrust. Without the file, the node rejects its peers for a few minutes at
// worst, so a full or damaged volume must not keep it from starting.
func (i *Issuer) readTrust() (t trust) {
	text, err := os.ReadFile(i.TrustFile)
	if err == nil {
		err = json.Unmarshal(text, &t)
	}
	if err == nil {
		return t
	}
	if !errors.Is(err, fs.ErrNotExist) {
		i.Logger.Warn("cannot read the former CAs, so only the present one is trusted", "file", i.TrustFile, "error", err)
	}
	return trust{}
}

func (i *Issuer) writeTrust() {
	text, err := json.Marshal(i.trust)
	if err == nil {
		err = writeFile(i.TrustFile, text, 0o600)
	}
	if err != nil {
		i.Logger.Warn("cannot record the trusted CAs for the next start", "file", i.TrustFile, "error", err)
	}
}
