package certs

import (
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/charset"
)

// loadPair is tls.LoadX509KeyPair for files as editors save them. After a byte-order mark, the PEM
// decoder would skip the first block.
func loadPair(certificateFile, keyFile string) (tls.Certificate, error) {
	certificate, err := readPEM(certificateFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}

// readPEM reads a file in PEM format. One that is not text is more often DER than text in another encoding.
func readPEM(name string) ([]byte, error) {
	text, err := charset.ReadFile(name)
	if errors.Is(err, charset.ErrNotUTF8) {
		return nil, fmt.Errorf("%w; it must be in PEM format", err)
	}
	return text, err
}
