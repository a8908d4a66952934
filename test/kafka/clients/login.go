package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/test/support/harness"
)

// loginCases are the cases of a program's run over TLS, in which it logs in.
var loginCases = []string{"create-topic", "group", "wrong-password", "foreign-authority", "session"}

const (
	// sessionTime is how long a client may use a connection before it has to log in again: the
	// shortest that a server takes.
	sessionTime = 30 * time.Second
	password    = "a password, with a comma"
)

// secure gives the nodes certificates and SASL_SSL listeners. foreign is a file with the
// certificate of an authority that has issued none of them.
func secure(nodes *harness.Cluster, dir string) (foreign string, err error) {
	err = nodes.Secure(dir, "--kafka-config", fmt.Sprintf("connections.max.reauth.ms=%d", sessionTime.Milliseconds()))
	if err != nil {
		return "", err
	}
	p, err := certs.NewAuthority("Foreign", harness.CertificatesValid)
	if err != nil {
		return "", err
	}
	foreign = filepath.Join(dir, "foreign.crt")
	return foreign, os.WriteFile(foreign, p.Certificate, 0o644)
}

// replaceCertificates replaces the certificates of all nodes, and waits until clients are shown the
// new ones.
func (c *cluster) replaceCertificates(ctx context.Context) error {
	if err := c.nodes.TLS.Issue(); err != nil {
		return err
	}
	for i, n := range c.nodes.Nodes {
		if err := n.Signal(syscall.SIGHUP); err != nil {
			return err
		}
		for {
			d := tls.Dialer{Config: c.nodes.TLS.ClientConfig()}
			conn, err := d.DialContext(ctx, "tcp", c.nodes.TLS.Addrs[i])
			if err == nil {
				conn.Close()
				break
			}
			select {
			case <-time.After(50 * time.Millisecond):
			case <-ctx.Done():
				return fmt.Errorf("node %d does not show its new certificate: %w", n.ID, err)
			}
		}
	}
	return nil
}

// addUsers creates a user for each program that logs in.
func (c *cluster) addUsers(ctx context.Context, programs []*program) error {
	var users []kadm.UpsertSCRAM
	for _, p := range programs {
		u := harness.User(p.name, password)
		if p.Login == auth.SCRAMSHA256 {
			u.Mechanism = kadm.ScramSha256
		}
		users = append(users, u)
	}
	return harness.CreateUsers(ctx, c.adm, users...)
}

// login returns the environment of a program that logs in.
func (c *cluster) login(p *program) []string {
	return []string{"BOOTSTRAP=" + strings.Join(c.nodes.TLS.Addrs, ","), "SASL_MECHANISM=" + p.Login, "SASL_USERNAME=" + p.name, "SASL_PASSWORD=" + password,
		"SSL_CA=" + c.nodes.TLS.CA, "SSL_FOREIGN_CA=" + c.foreign, "REGISTRY=" + c.registryURLs()}
}

// loggingIn returns a program's run over TLS, or nil if it has none.
func (p *program) loggingIn() *program {
	if p.Login == "" || !p.outcome.ran() {
		return nil
	}
	q := &program{manifest: p.manifest, name: p.name, dir: p.dir, round: "-tls", overTLS: true}
	q.Clients = nil
	for _, c := range p.Clients {
		if len(p.LoginClients) == 0 || slices.Contains(p.LoginClients, c.Name) {
			q.Clients = append(q.Clients, client{Name: c.Name, Cases: loginCases})
		}
	}
	return q
}
