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

	"github.com/chronik-go/chronik/internal/config"
)

// settings say how to reach a source.
type settings struct {
	servers  []string
	clientID string
	tls      *tls.Config    // nil without TLS
	login    sasl.Mechanism // nil without a login
}

// properties is a client's file, with the names of Java or of librdkafka. Others are ignored.
type properties struct {
	values map[string]string
	dir    string // of relative paths
}

// get returns the first of some properties that is set.
func (p properties) get(names ...string) (value string) {
	for _, name := range names {
		value = cmp.Or(value, p.values[name])
	}
	return value
}

// maxFile bounds the files and tokens that are read, in bytes.
const maxFile = 4 << 20

func readFile(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxFile) {
		return nil, fmt.Errorf("%s is no plain file of at most 4 MiB", path)
	}
	return os.ReadFile(path)
}

func read(path string) (*settings, error) {
	raw, err := readFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w: each node needs that file, with the source's bootstrap.servers", err)
	}
	s, p := &settings{}, properties{dir: filepath.Dir(path)}
	if p.values, err = config.ClientProperties(raw); err == nil {
		err = s.take(p)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

var server = regexp.MustCompile(`^(?:\w+://)?((?:[\w.-]+|\[[\w:.%]+\]):\d{1,5})$`)

func (s *settings) take(p properties) (err error) {
	for entry := range strings.FieldsSeq(strings.ReplaceAll(p.get("bootstrap.servers", "metadata.broker.list"), ",", " ")) {
		m := server.FindStringSubmatch(entry)
		if m == nil {
			return errors.New("bootstrap.servers must be host:port, several with commas between them, without quotes or a comment")
		}
		s.servers = append(s.servers, m[1])
	}
	if len(s.servers) == 0 {
		return errors.New("bootstrap.servers is missing")
	}
	if s.clientID = cmp.Or(p.get("client.id"), "chronik-link"); len(s.clientID) > 1000 {
		return errors.New("client.id is too long")
	}
	protocol := strings.ToUpper(p.get("security.protocol"))
	for name := range p.values {
		if protocol == "" && (strings.HasPrefix(name, "sasl.") || strings.HasPrefix(name, "ssl.")) {
			return errors.New("it has settings for TLS or a login, but security.protocol is missing")
		}
	}
	if !slices.Contains([]string{"", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return errors.New("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, without quotes or a comment")
	}
	if strings.HasSuffix(protocol, "SSL") {
		s.tls, err = p.secure()
	}
	if strings.HasPrefix(protocol, "SASL") && err == nil {
		s.login, err = p.mechanism()
	}
	return err
}

// pemBlock also matches a block whose lines a properties file has joined.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END [A-Z0-9 ]+-----`)

// certificates returns the PEM blocks in some properties, or in the files that they name.
func (p properties) certificates(names ...string) (all []byte, err error) {
	for _, name := range names {
		text := p.get(name)
		if text == "" {
			continue
		}
		if strings.HasSuffix(name, ".location") && !pemBlock.MatchString(text) {
			if !filepath.IsAbs(text) {
				text = filepath.Join(p.dir, text)
			}
			raw, err := readFile(text)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			text, _ = config.PlainText(raw) // What is no text has no blocks.
		}
		blocks := pemBlock.FindAllStringSubmatch(text, -1)
		if blocks == nil {
			return nil, fmt.Errorf("%s must be in PEM form: convert a truststore with keytool -list -rfc -keystore FILE, and a PKCS12 keystore with openssl pkcs12 -nodes -in FILE", name)
		}
		for _, b := range blocks {
			if strings.Contains(b[1], "ENCRYPTED") || strings.Contains(b[2], "Proc-Type:") {
				return nil, fmt.Errorf("%s has an encrypted key: decrypt it with openssl pkey -in FILE", name)
			}
			all = fmt.Appendf(all, "-----BEGIN %s-----\n%s\n-----END %[1]s-----\n", b[1], strings.Join(strings.Fields(b[2]), ""))
		}
	}
	return all, nil
}

func (p properties) secure() (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	trusted, err1 := p.certificates("ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem")
	own, err2 := p.certificates("ssl.keystore.location", "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.certificate.location", "ssl.certificate.pem", "ssl.key.location", "ssl.key.pem")
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	if trusted != nil {
		if cfg.RootCAs = x509.NewCertPool(); !cfg.RootCAs.AppendCertsFromPEM(trusted) {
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
	if how, set := p.values["ssl.endpoint.identification.algorithm"]; set && (how == "" || strings.EqualFold(how, "none")) {
		// As in Kafka, this turns off the check of the host's name, and not that of the issuer.
		cfg.InsecureSkipVerify, cfg.VerifyConnection = true, func(s tls.ConnectionState) error {
			chain := x509.VerifyOptions{Roots: cfg.RootCAs, Intermediates: x509.NewCertPool()}
			for _, c := range s.PeerCertificates[1:] {
				chain.Intermediates.AddCert(c)
			}
			_, err := s.PeerCertificates[0].Verify(chain)
			return err
		}
	}
	return cfg, nil
}
