package dial

import (
	"crypto/tls"

	"github.com/twmb/franz-go/pkg/sasl"
)

// This file exports the parser of Kafka's security properties, for the programs that replace Kafka's.

// Security returns the TLS settings and the SASL mechanism that a client's properties ask for, or nil for either. The
// properties must have bootstrap.servers.
func Security(values map[string]string) (*tls.Config, sasl.Mechanism, error) {
	s, err := properties{values: values}.settings()
	if err != nil {
		return nil, nil, err
	}
	return s.tls, s.login, nil
}

// PEM returns the certificates and keys in the named properties, such as ssl.keystore.location. Stores
// may be JKS, PKCS12 or PEM, and values has their passwords. Errors show no secret.
func PEM(values map[string]string, names ...string) ([]byte, error) {
	return properties{values: values}.certificates(names...)
}
