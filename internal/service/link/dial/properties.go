package dial

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/config/charset"
)

// settings say how to reach a source.
type settings struct {
	servers  []string
	clientID string
	tls      *tls.Config    // nil without TLS
	login    sasl.Mechanism // nil without SASL
	source   properties
}

// properties is a client config file with the property names of the Java client or librdkafka. Unknown names are
// ignored.
type properties struct {
	values map[string]string
	dir    string // the base of relative paths
}

// get returns the first of some properties that is set.
func (p properties) get(names ...string) (value string) {
	for _, name := range names {
		value = cmp.Or(value, p.values[name])
	}
	return value
}

func read(path string) (*settings, error) {
	raw, err := inputs.ReadRegular(path)
	if err != nil {
		return nil, fmt.Errorf("%w: each node needs that file, with the source's bootstrap.servers", err)
	}
	values, err := config.ClientProperties(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	s, err := properties{values: values, dir: filepath.Dir(path)}.settings()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// settings checks the properties, and returns what they say.
func (p properties) settings() (*settings, error) {
	servers, err := p.servers()
	if err != nil {
		return nil, err
	}
	s := &settings{source: p, servers: servers, clientID: cmp.Or(p.get("client.id"), adminapi.LinkClient)}
	if len(s.clientID) > 1000 {
		return nil, errors.New("client.id is too long")
	}
	protocol, err := p.protocol()
	if err != nil {
		return nil, err
	}
	if strings.HasSuffix(protocol, "SSL") {
		s.tls, err = p.tlsConfig()
		if err != nil {
			return nil, err
		}
	}
	if strings.HasPrefix(protocol, "SASL") {
		s.login, err = p.mechanism()
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

var server = regexp.MustCompile(`^(?:\w+://)?((?:[\w.-]+|\[[\w:.%]+\]):\d{1,5})$`)

// servers returns the addresses of the bootstrap servers.
func (p properties) servers() ([]string, error) {
	list := p.get("bootstrap.servers", "metadata.broker.list")
	var servers []string
	for entry := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		m := server.FindStringSubmatch(entry)
		if m == nil {
			return nil, errors.New("bootstrap.servers must be host:port, several with commas between them, " +
				"without quotes or a comment")
		}
		servers = append(servers, m[1])
	}
	if len(servers) == 0 {
		return nil, errors.New("bootstrap.servers is missing")
	}
	return servers, nil
}

// protocol returns security.protocol in upper case. It may be missing only if nothing needs it.
func (p properties) protocol() (string, error) {
	protocol := strings.ToUpper(p.get("security.protocol"))
	for name := range p.values {
		if protocol == "" && (strings.HasPrefix(name, "sasl.") || strings.HasPrefix(name, "ssl.")) {
			return "", errors.New("it has TLS or SASL settings, but security.protocol is missing")
		}
	}
	if !slices.Contains([]string{"", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return "", errors.New("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, " +
			"without quotes or a comment")
	}
	return protocol, nil
}

// pemBlock matches a PEM block, even if a properties file has joined its lines.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END [A-Z0-9 ]+-----`)

// path returns the path of a file that a property names.
func (p properties) path(file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(p.dir, file)
}

// readPEM returns the certificates and keys in the file that a property names, as PEM.
func (p properties) readPEM(name string) (string, error) {
	path := p.path(p.get(name))
	if info, err := os.Stat(path); err == nil && info.IsDir() && name == caLocation {
		return readCADirectory(path)
	}

	raw, err := inputs.ReadRegular(path)
	if err != nil {
		return "", err
	}
	if text, err := charset.MixedText(raw); err == nil && pemBlock.MatchString(text) {
		return text, nil
	}
	return p.storeAsPEM(name, raw)
}

// certificates returns the PEM blocks in some properties, or in the files that they name.
func (p properties) certificates(names ...string) (all []byte, err error) {
	for _, name := range names {
		text := p.get(name)
		if text == "" {
			continue
		}
		if strings.HasSuffix(name, ".location") && !pemBlock.MatchString(text) {
			if text, err = p.readPEM(name); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		}
		blocks := pemBlock.FindAllStringSubmatch(text, -1)
		if blocks == nil {
			return nil, fmt.Errorf("%s has no certificate or key: a store must be PEM, PKCS12 or JKS, and all else PEM", name)
		}
		for _, b := range blocks {
			if strings.Contains(b[1], "ENCRYPTED") || strings.Contains(b[2], "Proc-Type:") {
				return nil, fmt.Errorf("%s has an encrypted key: decrypt it with openssl pkey -in FILE", name)
			}
			body := strings.Join(strings.Fields(b[2]), "")
			all = fmt.Appendf(all, "-----BEGIN %s-----\n%s\n-----END %[1]s-----\n", b[1], body)
		}
	}
	return all, nil
}

// truststore returns the trusted certificates as PEM, or nil if the machine's apply.
func (p properties) truststore() ([]byte, error) {
	return p.certificates("ssl.truststore.location", "ssl.truststore.certificates", caLocation, "ssl.ca.pem")
}

// keystore returns the client's certificate chain and key as PEM, or nil if it has none.
func (p properties) keystore() ([]byte, error) {
	return p.certificates("ssl.keystore.location", "ssl.keystore.certificate.chain", "ssl.keystore.key",
		"ssl.certificate.location", "ssl.certificate.pem", "ssl.key.location", "ssl.key.pem")
}

// tlsConfig returns the TLS settings that the properties describe.
func (p properties) tlsConfig() (*tls.Config, error) {
	trusted, err := p.truststore()
	if err != nil {
		return nil, err
	}
	own, err := p.keystore()
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if trusted != nil {
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(trusted) {
			return nil, errors.New("the truststore has no certificate that can be read")
		}
	}
	if own != nil {
		pair, err := tls.X509KeyPair(own, own)
		if err != nil {
			return nil, fmt.Errorf("the keystore needs a certificate and its key: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	how, set := p.values["ssl.endpoint.identification.algorithm"]
	if set && (how == "" || strings.EqualFold(how, "none")) {
		// As in Kafka, this disables hostname verification, but the certificate chain is still verified.
		cfg.InsecureSkipVerify = true
		cfg.VerifyConnection = func(s tls.ConnectionState) error { return verifyIssuer(s, cfg.RootCAs) }
	}
	return cfg, nil
}

// verifyIssuer checks that a broker's certificate chains to one of the root CAs. nil stands for the system's CAs.
func verifyIssuer(s tls.ConnectionState, roots *x509.CertPool) error {
	chain := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range s.PeerCertificates[1:] {
		chain.Intermediates.AddCert(c)
	}
	_, err := s.PeerCertificates[0].Verify(chain)
	return err
}
