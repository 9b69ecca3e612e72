package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/private"
)

// The files of a directory.
const (
	caFile     = "ca.pem"
	caKeyFile  = "ca.key"
	clientFile = "client.pem"
	sharedFile = "node.pem" // of a node whose own file is not there
)

// Certificates are what one side of a connection presents and accepts. They are reloaded when their
// files change.
type Certificates struct {
	serves bool // the own certificate is a server's
	logger *slog.Logger
	peers  verifiedPeers

	mu              sync.Mutex // guards what follows, except the names of the files
	caFile, ownFile watchedFile
	inCluster       bool     // the own certificate also identifies this node to other nodes
	hosts           []string // see KeepHosts
	checked         time.Time
	current         contents
}

type contents struct {
	cas         *authorities
	certificate *tls.Certificate // nil: none to show
}

// OpenNode reads a node's certificates.
func OpenNode(folder string, node int32, logger *slog.Logger) (*Certificates, error) {
	name := filepath.Join(folder, nodeFile(node))
	if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
		if shared := filepath.Join(folder, sharedFile); exists(shared) {
			name = shared
		}
	}
	return open(folder, name, true, logger)
}

// OpenClient reads a client's certificates. A client need not have one of its own.
func OpenClient(folder string) (*Certificates, error) {
	name := filepath.Join(folder, clientFile)
	if !exists(name) {
		name = ""
	}
	return open(folder, name, false, nil)
}

func nodeFile(node int32) string { return "node-" + strconv.Itoa(int(node)) + ".pem" }

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

func open(folder, own string, serves bool, logger *slog.Logger) (*Certificates, error) {
	c := &Certificates{
		serves: serves, logger: cmp.Or(logger, slog.New(slog.DiscardHandler)),
		caFile: watch(filepath.Join(folder, caFile)), ownFile: watch(own), checked: time.Now(),
	}
	var err error
	if c.current.cas, _, err = readCAs(c.caFile.name); err != nil {
		return nil, fmt.Errorf("certificates: %w", err)
	}
	if own == "" {
		return c, nil
	}
	pair, err := loadPair(own, own)
	if err != nil {
		return nil, fmt.Errorf("certificates: %s: %w", own, err)
	}
	if err := c.checkUsable(pair.Leaf); err != nil {
		c.logger.Warn("peers will reject this certificate: replace it, for example with 'stela cert'", "file", own, "error", err)
	}
	for _, file := range KeyFiles(folder) {
		if private.IsExposed(file) {
			c.logger.Warn(private.SecretWarning, "file", file)
		}
	}
	c.current.certificate = &pair
	return c, nil
}

// KeyFiles returns the names of the files in a folder that hold private keys. Some may not exist.
func KeyFiles(folder string) []string {
	files, _ := issuedFiles(folder) // It fails only for a folder whose name is no valid pattern.
	return append(files, filepath.Join(folder, serviceFile), filepath.Join(folder, caKeyFile))
}

// ForeignCAs returns the subjects of the trusted CAs that Create has not made for this cluster.
func (c *Certificates) ForeignCAs() []string {
	now := c.get()
	identity, _ := NodeOf(now.certificate.Leaf) // Without one, every CA is foreign.
	var subjects []string
	for _, ca := range now.cas.list {
		if subject := ca.Subject.String(); subject != "CN="+caName(identity.Cluster) || !ca.MaxPathLenZero {
			subjects = append(subjects, subject)
		}
	}
	return subjects
}

// Own returns the own certificate, nil if there is none.
func (c *Certificates) Own() *x509.Certificate {
	if pair := c.get().certificate; pair != nil {
		return pair.Leaf
	}
	return nil
}

// Server returns the configuration of a listener. clients says whether certificates of clients are asked for, and checked.
// With network.ListenTLS, a connection is closed when the CA of its client is removed.
func (c *Certificates) Server(clients tls.ClientAuthType) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		// A configuration for each handshake has the newest files. Session tickets stay those of the outer one.
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			now := c.get()
			return &tls.Config{
				MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*now.certificate}, ClientCAs: now.cas.pool, ClientAuth: clients,
				VerifyConnection: func(state tls.ConnectionState) error {
					c.track(hello.Conn, state.VerifiedChains)
					return nil
				},
			}, nil
		},
	}
}

// Client returns the configuration of connections to be made. A renewed certificate is shown from then on; a renewed CA needs
// another configuration.
func (c *Certificates) Client() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: c.get().cas.pool,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if own := c.get().certificate; own != nil {
				return own, nil
			}
			return &tls.Certificate{}, nil // none to show
		},
	}
}
