package dial

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config/charset"
)

// caLocation is librdkafka's property for the trusted certificates. It names a file or a directory.
const caLocation = "ssl.ca.location"

// readCADirectory returns the certificates in the files of a directory, as PEM. Unlike OpenSSL, it does not need the
// hashed names of openssl rehash. It follows links, as in a mounted Kubernetes secret, and skips everything that is not
// a readable certificate in PEM.
func readCADirectory(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}

	var certificates []string
	var skipped error
	for _, entry := range entries {
		raw, err := inputs.ReadRegular(filepath.Join(dir, entry.Name()))
		if err != nil {
			skipped = err
			continue
		}
		text, _ := charset.MixedText(raw) // A binary file has no PEM blocks.
		for _, block := range pemBlock.FindAllStringSubmatch(text, -1) {
			if block[1] == "CERTIFICATE" {
				certificates = append(certificates, block[0])
			}
		}
	}

	if len(certificates) == 0 && skipped != nil {
		return "", fmt.Errorf("the directory %s has no readable certificate in PEM: %w", dir, skipped)
	}
	if len(certificates) == 0 {
		return "", fmt.Errorf("the directory %s has no certificate in PEM", dir)
	}
	slices.Sort(certificates)
	return strings.Join(slices.Compact(certificates), "\n"), nil
}

// handshakeError explains why the TLS handshake with a broker has failed.
func handshakeError(addr string, err error) error {
	const noHostCheck = "set ssl.endpoint.identification.algorithm=none, which accepts any certificate of a trusted CA"

	mismatch, wrongHost := errors.AsType[x509.HostnameError](err)
	if !wrongHost {
		return fmt.Errorf("TLS with %s: %w: check security.protocol and ssl.truststore.location", addr, err)
	}

	leaf := mismatch.Certificate
	if len(leaf.DNSNames) == 0 && len(leaf.IPAddresses) == 0 {
		return fmt.Errorf("TLS with %s: the broker's certificate has only the common name (CN) %.100q, and a link needs a "+
			"subject alternative name (SAN): reissue it with the SAN %s, or %s", addr, leaf.Subject.CommonName, mismatch.Host, noHostCheck)
	}
	return fmt.Errorf("TLS with %s: %w: reissue the broker's certificate with %s as a subject alternative name (SAN), or %s",
		addr, err, mismatch.Host, noHostCheck)
}
