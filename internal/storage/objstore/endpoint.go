package objstore

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// The values of the parameter addressing. They are those of addressing_style in AWS's tools.
const (
	inPath = "path"
	inHost = "virtual"
)

// bucketURL returns the address of a bucket on a server. If addressing is empty, the URL is path-style.
func bucketURL(endpoint, bucket, addressing string) (string, error) {
	e, err := url.Parse(strings.TrimRight(endpoint, "/"))
	if err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Host == "" || e.User != nil || e.RawQuery != "" {
		return "", errors.New("the endpoint must have the form https://host:port, or http://host:port without TLS")
	}
	switch {
	case addressing == "" || addressing == inPath:
		return e.String() + "/" + bucket, nil
	case addressing != inHost:
		return "", errors.New("addressing must be virtual, for the bucket in the host name, or path")
	case net.ParseIP(e.Hostname()) != nil:
		return "", errors.New("addressing=virtual needs an endpoint with a host name, not an IP address")
	}
	e.Host = bucket + "." + e.Host
	return e.String(), nil
}

// amazonURL returns the address of a bucket in a region of Amazon S3.
func amazonURL(bucket, region, addressing string) (string, error) {
	endpoint := "https://s3." + region + ".amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		endpoint += ".cn"
	}
	if addressing == "" && !strings.Contains(bucket, ".") { // Amazon's certificates cover no name with dots.
		addressing = inHost
	}
	return bucketURL(endpoint, bucket, addressing)
}

// Trusting returns the TLS settings that trust the CAs in a PEM file besides the system's. It
// returns nil without a file.
func Trusting(file string) (*tls.Config, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := inputs.ReadSettings(file)
	if err != nil {
		return nil, fmt.Errorf("reading the CA certificate: %w", err)
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("ca=%s has no certificate: it must be a PEM file, with BEGIN CERTIFICATE", file)
	}
	return &tls.Config{RootCAs: roots}, nil
}
