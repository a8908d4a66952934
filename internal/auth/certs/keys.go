package certs

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

var errEncrypted = errors.New("the private key is encrypted, and Chronik takes no passphrase: " +
	"decrypt it (openssl pkey -in ENCRYPTED -out PLAIN), and let only its owner read the file")

// encrypted reports whether a text in PEM has a key with a passphrase, as in PKCS #8 (RFC 7468,
// section 11) or in OpenSSL's traditional form (RFC 1421).
func encrypted(text []byte) bool {
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		if b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED") {
			return true
		}
	}
	return false
}

// keyPair returns the certificate and the key at two paths. The error never contains the key.
func (c contents) keyPair(cert, key string) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(c[cert], c[key])
	switch {
	case err == nil:
		return pair, nil
	case encrypted(c[key]):
		return pair, fmt.Errorf("%s: %w", key, errEncrypted)
	}
	return pair, fmt.Errorf("%s and %s do not belong together, or one of them is corrupt: %w", cert, key, err)
}

// readKeyPair is keyPair for files that have not been read yet.
func readKeyPair(cert, key string) (pair tls.Certificate, err error) {
	files := contents{}
	for _, path := range []string{cert, key} {
		if files[path], err = inputs.ReadSettings(path); err != nil {
			return pair, err
		}
	}
	return files.keyPair(cert, key)
}
