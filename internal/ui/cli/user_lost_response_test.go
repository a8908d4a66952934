package cli

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// lossyChange and lossyConn lose the response to the request that executes a change.
type lossyChange struct {
	change.Change
	planned atomic.Bool
}

func (l *lossyChange) Plan(ctx context.Context, c *client.Cluster) (*change.Plan, error) {
	defer l.planned.Store(true)
	return l.Change.Plan(ctx, c)
}

type lossyConn struct {
	net.Conn
	change *lossyChange
	sent   atomic.Bool
}

func (c *lossyConn) Write(frame []byte) (int, error) {
	const keyAt = 4
	key := kmsg.Key(binary.BigEndian.Uint16(frame[keyAt:]))
	c.sent.Store(key == kmsg.IncrementalAlterConfigs && c.change.planned.Load())
	return c.Conn.Write(frame)
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.sent.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// The only administrator would otherwise be locked out by a password that nobody knows.
func TestAGeneratedPasswordIsPrintedIfTheResponseIsLost(t *testing.T) {
	c := startPasswordCluster(t, 1)
	lossy := &lossyChange{}
	dial := func(_ context.Context, network, addr string) (net.Conn, error) {
		conn, err := net.Dial(network, addr)
		return &lossyConn{Conn: conn, change: lossy}, err
	}
	login := scram.Auth{User: "admin", Pass: "first-admin"}.AsSha512Mechanism()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.nodes[0].KafkaAddr()), kgo.SASL(login), kgo.Dialer(dial), kgo.RequestRetries(0))
	noErrors(t, err)
	defer cl.Close()

	var out strings.Builder
	s := &session.Session{Cluster: &client.Cluster{Client: cl, Admin: kadm.NewClient(cl)}, Options: &session.Options{}, Out: &out, Errs: io.Discard}
	var next newPassword
	lossy.Change, err = next.parse(s, "admin")
	noErrors(t, err)

	if err := next.set(t.Context(), s, "admin", lossy, session.Consent{Given: true, Yes: true}); err == nil {
		t.Fatal("the command has got its response")
	}
	c.wantRejected("admin", "first-admin")
	c.connectEverywhere("owner", "admin", strings.TrimSpace(out.String()))
}
