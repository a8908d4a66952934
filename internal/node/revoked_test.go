package node

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
)

// The ports for clients are open before the node is ready. A revocation in between closes
// connections too.
func TestACertificateIsRevokedBeforeTheNodeIsReady(t *testing.T) {
	t.Parallel()
	ca := certstest.New(t, "ca")
	dir := ca.Dir(1)
	n := newTestNode(t, 1, func(c *config.Node) { c.CertsDir, c.KafkaAddr = dir, "ssl://127.0.0.1:0" })
	listening, revoked := make(chan struct{}), make(chan struct{})
	pause := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && a.Value.String() == "serving clients" {
			close(listening)
			select {
			case <-revoked:
			case <-t.Context().Done():
			}
		}
		return a
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var err error
	n.Node, err = Open(Options{Config: n.cfg, FS: n.fs, Tune: &Tuning{Ballast: 1 << 20},
		Logger: slog.New(slog.NewTextHandler(n.log, &slog.HandlerOptions{ReplaceAttr: pause}))})
	must(err)
	select {
	case <-listening:
	case <-time.After(bound):
		t.Fatal("the node opens no port")
	}
	nc, err := tls.Dial("tcp", n.KafkaAddr(), ca.ClientConfig("alice", time.Hour))
	must(err)
	defer nc.Close()
	must(nc.SetDeadline(time.Now().Add(bound)))
	request := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)
	_, err = nc.Write(request)
	must(err)
	_, err = nc.Read(make([]byte, 1)) // an answer: the certificate is accepted
	must(err)

	must(certs.Revoke(dir, "alice"))
	n.ReloadCertificates()
	close(revoked)
	n.awaitReady()
	if _, err := io.Copy(io.Discard, nc); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection stays open")
	}
}
