// Package embed tests what programs with an embedded broker rely on. Package chronik can't test this
// itself, because it imports too few of the other packages.
package embed

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
)

// With certificates a program's broker takes connections over TLS only, although the program has
// named no address.
func TestCertificates(t *testing.T) {
	dir := certstest.New(t, "ca").Dir(1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	srv, err := chronik.Start(ctx, chronik.Config{Settings: map[string]string{"certs-dir": dir, "bootstrap-user-cert": dir + "/node.crt"}})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Stop(context.Background())
	shown, err := certs.Client(dir)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		opts   []kgo.Opt
		served bool
	}{"with TLS": {[]kgo.Opt{kgo.DialTLSConfig(shown)}, true}, "without": {nil, false}} {
		client, err := kgo.NewClient(append(c.opts, kgo.SeedBrokers(srv.Addr()), kgo.RequestRetries(0))...)
		if err != nil {
			t.Fatal(err)
		}
		if err := client.Ping(ctx); (err == nil) != c.served {
			t.Errorf("%s: %v", name, err)
		}
		client.Close()
	}
}
