package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/test/support/harness"
)

// user is the login of all clients.
var user = scram.Auth{User: "bench", Pass: "a long password"}

// cipherSuite is the one that Chronik chooses on a CPU with AES instructions. Kafka is set to it too, because Java's
// default, AES-256, would cost it more.
const cipherSuite = "TLS_AES_128_GCM_SHA256"

// byEncryption splits rows into those without TLS and those with it, which need clusters of their own. No group is empty.
func byEncryption(rows []row) (groups [][]row) {
	for _, overTLS := range []bool{false, true} {
		group := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.tls != overTLS })
		if len(group) > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

// negotiated returns the version and the cipher suite of a client's TLS connection to a cluster.
func negotiated(ctx context.Context, c *harness.Cluster) (string, error) {
	dialer := tls.Dialer{Config: c.TLS.ClientConfig()}
	conn, err := dialer.DialContext(ctx, "tcp", c.TLS.Addrs[0])
	if err != nil {
		return "", err
	}
	defer conn.Close()

	state := conn.(*tls.Conn).ConnectionState()
	return tls.VersionName(state.Version) + " with " + tls.CipherSuiteName(state.CipherSuite), nil
}

// use makes a cluster the one that is measured, over TLS if it has that.
func (b *bench) use(c *harness.Cluster) error {
	b.cluster, b.brokers, b.login = c, c.Brokers(), nil
	if c.TLS == nil {
		return nil
	}
	text, err := os.ReadFile(c.TLS.CA)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	b.brokers = c.TLS.Addrs
	b.login = []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(user.AsSha512Mechanism())}
	return nil
}

// secure gives the servers of Chronik, which are not started yet, certificates below dir.
func secure(c *harness.Cluster, dir string) error {
	return c.Secure(filepath.Join(dir, "certs"))
}

// addUser creates the user, if clients have to log in. It asks again while the cluster starts.
func addUser(ctx context.Context, c *harness.Cluster) error {
	if c.TLS == nil {
		return nil
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...))
	if err != nil {
		return err
	}
	defer cl.Close()
	for {
		err := harness.CreateUsers(ctx, kadm.NewClient(cl), harness.User(user.User, user.Pass))
		if err == nil {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("creating a user: %w", errors.Join(err, ctx.Err()))
		}
	}
}

// loginsAtOnce is how many clients connect at the same time.
const loginsAtOnce = 20

// logins opens -connections connections, each of a client that logs in.
func (b *bench) logins(ctx context.Context) error {
	if b.login == nil {
		return errors.New("needs -tls")
	}
	if err := b.logIn(ctx, b.connections/10, &distribution{}); err != nil {
		return err
	}
	lat := &distribution{}
	cpu, elapsed, _, err := b.usage(func() error { return b.logIn(ctx, b.connections, lat) })
	if err != nil {
		return err
	}
	each := float64(cpu.Microseconds()) / 1e3 / float64(b.connections)
	b.report(fmt.Sprintf("logins (%d connections, %d at a time): %.2f s, %s; servers: %.2f cpu-ms each",
		b.connections, loginsAtOnce, elapsed.Seconds(), lat, each),
		figure{value: elapsed.Seconds(), unit: "s", main: true, less: true}, figure{value: each, unit: "cpu-ms each", main: true, less: true})
	return nil
}

// logIn opens n connections, and closes them once all are open.
func (b *bench) logIn(ctx context.Context, n int, lat *distribution) error {
	clients := make([]*kgo.Client, n)
	errs := make([]error, n)
	slots := make(chan struct{}, loginsAtOnce)
	var wg sync.WaitGroup
	for i := range n {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			began := time.Now()
			if clients[i], errs[i] = b.connect(); errs[i] == nil {
				errs[i] = clients[i].Ping(ctx)
			}
			lat.add(time.Since(began))
		})
	}
	wg.Wait()
	for _, cl := range clients {
		if cl != nil {
			wg.Go(cl.Close)
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}
