package broker

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A node that is cut off does not hear of changes. After Config.PermissionAge it serves nobody
// whose permissions may have changed.
func TestACutOffNodeGivesNothingAway(t *testing.T) {
	var cut atomic.Bool
	f := newFleet(t, 2, func(id int32, c *Config) {
		c.PermissionAge = 300 * time.Millisecond
		c.Confirm = func(ctx context.Context) error {
			if id == 1 && cut.Load() {
				<-ctx.Done()
			}
			return ctx.Err()
		}
	})
	topic := f.topic("t", 1)
	f.set(config.SuperUsers, string(auth.Anonymous))
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	served := func() bool {
		c := f.nodes[1].dial(t)
		defer c.nc.Close()
		c.send(11, fetchReq(topic, 0, 0))
		_, _, err := c.frame()
		return err == nil
	}
	if !served() {
		t.Error("a node that reaches the others serves nobody")
	}
	waiting := f.nodes[1].dial(t)
	req := fetchReq(topic, 60_000, 0)
	corr := waiting.send(11, req)
	p := f.part("t", 0)
	poll.Until(t, time.Minute, "the fetch waits", func() bool {
		return p.watchers.Len() > 0
	})

	cut.Store(true)
	poll.Until(t, time.Minute, "the node closes connections", func() bool { return !served() })
	writer := f.nodes[2].dial(t)
	if resp := ask[*kmsg.ProduceResponse](writer, 9, produceReq(topic, 0, batch(t, "secret", 1), 1)); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	if got := recv[*kmsg.FetchResponse](waiting, corr,
		req).Topics[0].Partitions[0]; got.ErrorCode != kerr.NotLeaderForPartition.Code || len(got.RecordBatches) > 0 {
		t.Errorf("a fetch that waited gets error %d and %d bytes", got.ErrorCode, len(got.RecordBatches))
	}
	login := f.nodes[1].dial(t, "sasl")
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Mechanism = "SCRAM-SHA-256"
	login.send(1, hello)
	login.closed()

	f.set(config.AuthorizerMode, config.AuthorizerOff)
	if !served() {
		t.Error("without ACLs a cut-off node serves nobody")
	}
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	cut.Store(false)
	poll.Until(t, time.Minute, "the node serves again", served)
}

// A certificate may have been revoked, whether or not ACLs are enforced.
func TestACutOffNodeServesNoCertificate(t *testing.T) {
	var cut atomic.Bool
	clk := &skippingClock{}
	f := newFleet(t, 2, func(id int32, c *Config) {
		c.Clock, c.PermissionAge = clk, time.Minute
		c.Confirm = func(context.Context) error {
			if id == 1 && cut.Load() {
				return context.DeadlineExceeded
			}
			return nil
		}
	})
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 7)
	want := func(certificate string, served bool) {
		t.Helper()
		for node := range f.nodes {
			if _, err := f.nodes[1].b.AnswerConsole(t.Context(), node, auth.Connection{Certificate: certificate}, frame[4:]); (err == nil) != served {
				t.Errorf("the client %q gets %v from node %d", certificate, err, node)
			}
		}
	}

	want("CN=bob", true)
	cut.Store(true)
	clk.skipped.Add(int64(time.Minute))
	want("CN=bob", false)
	want("", true)
}

// skippingClock is the system's clock, whose reading can be moved forward.
type skippingClock struct {
	clock.System
	skipped atomic.Int64 // nanoseconds
}

func (c *skippingClock) Now() time.Time { return c.System.Now().Add(time.Duration(c.skipped.Load())) }

// A producer keeps its records until a cut-off node serves again. After an orderly end of a new
// connection, franz-go would take the node for one that requires TLS or SASL.
func TestProducersOutlastACutOffNode(t *testing.T) {
	for _, listener := range []string{"one", "sasl"} {
		t.Run(listener, func(t *testing.T) {
			var refusals atomic.Int32
			clk := &skippingClock{}
			f := newFleet(t, 1, func(_ int32, c *Config) {
				c.Clock, c.PermissionAge = clk, time.Minute
				c.Confirm = func(context.Context) error {
					if refusals.Add(-1) >= 0 {
						return context.DeadlineExceeded
					}
					return nil
				}
			})
			f.topic("t", 1)
			f.addUser("alice", "x")
			f.set(config.SuperUsers, string(auth.Anonymous)+";User:alice")
			f.set(config.AuthorizerMode, config.AuthorizerEnforce)
			addr := f.nodes[1].srv.Addr(listener).String()
			dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", addr) }
			f.setNode(metadata.Node{
				ID: 1,
				Endpoints: []metadata.Endpoint{
					{Listener: "sasl", Host: "127.0.0.1", Port: int32(f.nodes[1].srv.Addr("sasl").(*net.TCPAddr).Port)},
				},
			})
			opts := []kgo.Opt{
				kgo.SeedBrokers(addr), kgo.Dialer(dial), kgo.DisableIdempotentWrite(),
				kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }),
			}
			if listener == "sasl" {
				opts = append(opts, kgo.SASL(scram.Auth{User: "alice", Pass: "x"}.AsSha256Mechanism()))
			}
			cl, err := kgo.NewClient(opts...)
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			if err := cl.ProduceSync(bounded(t), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			refusals.Store(30)
			clk.skipped.Add(int64(time.Minute)) // The metadata is too old now.
			if err := cl.ProduceSync(bounded(t), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
				t.Error(err)
			}
		})
	}
}

// Only the node that serves a page checks the login. If that node is cut off from the majority, the
// login may have ended, and a node that it still reaches can't tell.
func TestACutOffNodeForwardsNothingForALogin(t *testing.T) {
	f := newFleet(t, 2, func(id int32, c *Config) {
		if id == 1 {
			c.PermissionAge = 30 * time.Millisecond
			c.Confirm = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		}
	})
	f.addUser("alice", "x")
	request := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 7)[4:]
	for user, want := range map[string]error{"alice": access.ErrOutdated, "": nil} {
		if _, err := f.nodes[1].b.AnswerConsole(t.Context(), 2, auth.Connection{User: user}, request); err != want {
			t.Errorf("user %q: %v", user, err)
		}
	}
}
