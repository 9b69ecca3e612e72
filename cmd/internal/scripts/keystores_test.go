package scripts

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
)

// copyStores changes to a copy of the files that OpenSSL and keytool have written, and returns the
// chain of the user link.
func copyStores(t *testing.T) (chain []*x509.Certificate) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/stores")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	for block, rest := pem.Decode(must(os.ReadFile("chain.pem"))); block != nil; block, rest = pem.Decode(rest) {
		chain = append(chain, must(x509.ParseCertificate(block.Bytes)))
	}
	return chain
}

func TestKeyStoresOfOtherTools(t *testing.T) {
	chain := copyStores(t)
	inputs := map[string]string{}
	for _, file := range []string{"authority-first.p12", "no-mac.p12", "rc2.p12", "two-keys.p12", "two-keys.jks"} {
		inputs[file] = "ssl.keystore.location=" + file + "\nssl.keystore.password=store-secret"
	}
	for _, cipher := range []string{"pbe-sha1-3des", "pbe-sha1-rc2-128", "pbe-sha1-rc4-128", "pbe-md5-des", "pbes2-3des", "traditional-3des"} {
		inputs[cipher] = "ssl.certificate.location=chain.pem\nssl.key.location=key-" + cipher + ".pem\nssl.key.password=key-secret"
	}
	leaf := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[0].Raw})
	if err := os.WriteFile("leaf.pem", leaf, 0o600); err != nil {
		t.Fatal(err)
	}
	inputs["an intermediate in the trust store"] = strings.Replace(inputs["pbes2-3des"], "chain.pem", "leaf.pem\nssl.ca.location=chain.pem", 1)
	inputs["a key password that PKCS12 does not need"] = inputs["rc2.p12"] + "\nssl.key.password=unused"
	request := &tls.CertificateRequestInfo{
		AcceptableCAs: [][]byte{chain[1].RawIssuer}, Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256},
	}
	for name, lines := range inputs {
		config, err := readLines(io.Discard, "security.protocol=SSL", lines)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		pairs := slices.DeleteFunc(config.Security.TLS.Certificates, func(pair tls.Certificate) bool { return request.SupportsCertificate(&pair) != nil })
		if len(pairs) != 1 || !bytes.Equal(pairs[0].Certificate[0], chain[0].Raw) || !bytes.Equal(pairs[0].Certificate[1], chain[1].Raw) ||
			!chain[0].PublicKey.(*ecdsa.PublicKey).Equal(pairs[0].PrivateKey.(crypto.Signer).Public()) {
			t.Errorf("%s: the client does not present its chain and its key", name)
		}
		_, err = readLines(io.Discard, "security.protocol=SSL", strings.ReplaceAll(lines, "-secret", "-hush"))
		if err == nil || !strings.Contains(err.Error(), "password") || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: a wrong password gives %v", name, err)
		}
	}
}

func TestTrustStoresOfOtherTools(t *testing.T) {
	chain := copyStores(t)
	stranger, _ := selfSigned()
	if err := errors.Join(
		os.Mkdir("authorities", 0o700),
		os.Symlink("../authority.pem", "authorities/0123abcd.0"),
		os.Symlink("../removed.pem", "authorities/4567abcd.0"),
		os.WriteFile("authorities/without-a-hash.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: stranger.Raw}), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for _, lines := range []string{
		"ssl.truststore.location=cacerts.p12",
		"ssl.truststore.location=cacerts.p12\nssl.truststore.password=any",
		"ssl.truststore.location=authority-first.p12\nssl.truststore.password=store-secret",
		"ssl.truststore.location=two-keys.p12\nssl.truststore.password=store-secret",
		"ssl.ca.location=authorities",
		"ssl.ca.pem=" + strings.ReplaceAll(string(must(os.ReadFile("authority.pem"))), "\n", " "),
	} {
		config, err := readLines(io.Discard, "security.protocol=SSL", lines)
		if err != nil {
			t.Errorf("%q: %v", lines, err)
			continue
		}
		options := x509.VerifyOptions{Roots: config.Security.TLS.RootCAs, Intermediates: poolOf(chain[1:])}
		if _, err := chain[0].Verify(options); err != nil {
			t.Errorf("%q: %v", lines, err)
		}
		if _, err := stranger.Verify(options); err == nil {
			t.Errorf("%q: a stranger is trusted", lines)
		}
	}
}

func TestRejectedStoresNameTheNextStep(t *testing.T) {
	copyStores(t)
	whole := must(os.ReadFile("rc2.p12"))
	trusted := bytes.ReplaceAll(must(os.ReadFile("authority.pem")), []byte("CERTIFICATE"), []byte("TRUSTED CERTIFICATE"))
	if err := errors.Join(os.WriteFile("cut.p12", whole[:len(whole)/2], 0o600), os.WriteFile("trusted.pem", trusted, 0o600)); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"ssl.truststore.location=trust.jceks": "keytool -importkeystore -srckeystore trust.jceks -srcstoretype JCEKS",
		"ssl.truststore.location=cut.p12":     "keytool -importkeystore -srckeystore cut.p12",
		"ssl.truststore.location=rc2.p12":     "password is wrong or missing",
		"ssl.ca.location=.":                   "openssl rehash .",
		"ssl.ca.location=trusted.pem":         "openssl x509",
	} {
		if _, err := readLines(io.Discard, "security.protocol=SSL", line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestJKSPasswordsOutsideASCII(t *testing.T) {
	chain, jks := copyStores(t), keystore.New()
	var file bytes.Buffer
	if err := errors.Join(
		jks.SetTrustedCertificateEntry("a", keystore.TrustedCertificateEntry{Certificate: keystore.Certificate{Type: "X509", Content: chain[1].Raw}}),
		jks.Store(&file, []byte("secret\xa7\xe4")),
		os.WriteFile("trust.jks", file.Bytes(), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	const lines = "ssl.truststore.location=trust.jks\nssl.truststore.password=secret"
	if _, err := readLines(io.Discard, "security.protocol=SSL", lines+`\u00a7\u00e4`); err != nil {
		t.Error(err)
	}
	if _, err := readLines(io.Discard, "security.protocol=SSL", lines+`\u20ac`); err == nil || !strings.Contains(err.Error(), "-srcstoretype JKS") {
		t.Errorf("got %v, want the command that converts the store", err)
	}
}
