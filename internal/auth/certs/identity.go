package certs

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// nodeURI is the name in a node's certificate that has the node's id: chronik://node/3.
func nodeURI(id int32) *url.URL {
	return &url.URL{Scheme: "chronik", Host: "node", Path: "/" + strconv.Itoa(int(id))}
}

// clusterURI is the name in a node's certificate that has the name of its cluster:
// chronik://cluster/orders.
func clusterURI(name string) *url.URL {
	return &url.URL{Scheme: "chronik", Host: "cluster", Path: "/" + name}
}

// clusterOf returns the name of the cluster in a node's certificate, empty if it has none.
func clusterOf(c *x509.Certificate) string {
	for _, u := range c.URIs {
		if u.Scheme == "chronik" && u.Host == "cluster" {
			return strings.TrimPrefix(u.Path, "/")
		}
	}
	return ""
}

// Names maps the names in certificates to node ids, for CAs that issue no URI names. A name is a DNS name or the common
// name.
type Names map[string]int32

// Node returns the id of the node that a certificate belongs to. The certificate must have been
// verified.
func (n Names) Node(c *x509.Certificate) (int32, error) {
	found := int32(-1)
	add := func(id int32) error {
		if found >= 0 && found != id {
			return fmt.Errorf("the certificate of %s stands for the nodes %d and %d", c.Subject.CommonName, found, id)
		}
		found = id
		return nil
	}
	for _, u := range c.URIs {
		if u.Scheme != "chronik" || u.Host != "node" || len(u.Path) < 2 {
			continue
		}
		id, err := strconv.ParseInt(u.Path[1:], 10, 32)
		if err != nil || id < 0 || u.String() != nodeURI(int32(id)).String() {
			return 0, fmt.Errorf("the certificate has the name %s, which is not a valid node URI", u)
		}
		if err := add(int32(id)); err != nil {
			return 0, err
		}
	}
	for _, name := range append(slices.Clone(c.DNSNames), c.Subject.CommonName) {
		if id, ok := n[name]; ok {
			if err := add(id); err != nil {
				return 0, err
			}
		}
	}
	if found < 0 {
		return 0, fmt.Errorf("the certificate of %q is not a node certificate: "+
			"it has no name such as %s (chronik cert node), and --peer-names does not list it", c.Subject.CommonName, nodeURI(1))
	}
	return found, nil
}
