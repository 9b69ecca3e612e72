package certs

import (
	"crypto/tls"

	"github.com/stela-db/stela/internal/charset"
)

// loadPair is tls.LoadX509KeyPair for files as editors save them. After a byte-order mark, the PEM
// decoder would skip the first block.
func loadPair(certificateFile, keyFile string) (tls.Certificate, error) {
	certificate, err := charset.ReadLatin1File(certificateFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := charset.ReadLatin1File(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}
