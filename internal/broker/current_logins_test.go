package broker

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// ACLs are turned on while a node is cut off. After Config.PermissionAge the node serves no client
// that has logged in, by whichever mechanism: neither a new request, nor one that has waited.
func TestACutOffNodeServesNoLoginWhileItBelievesThatACLsAreOff(t *testing.T) {
	for name, as := range map[string]auth.Connection{
		"password":    {User: "alice"},
		"certificate": {Certificate: "CN=alice"},
		"token":       {Protocol: config.SASLSSL},
	} {
		t.Run(name, func(t *testing.T) {
			var cut atomic.Bool
			f := newFleet(t, 2, func(id int32, c *Config) {
				c.Tokens = func(context.Context, string, time.Time) (string, time.Time, error) { return "alice", time.Time{}, nil }
				c.Confirm = func(context.Context) error {
					if id == 1 && cut.Load() {
						return context.DeadlineExceeded
					}
					return nil
				}
			})
			node, topic := f.nodes[1], f.topic("t", 1, 1)
			f.addUser("alice", "x")
			f.set(config.SuperUsers, string(auth.Anonymous))
			f.set(config.SASLMechanisms, auth.OAuthBearer)
			frame := func(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 7)[4:] }
			login, begin, _, _ := node.b.Connect(as)
			if login != nil {
				for _, req := range []kmsg.Request{
					&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: auth.OAuthBearer},
					&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,\x01auth=Bearer x\x01\x01")},
				} {
					if _, _, err := login(t.Context(), frame(req)); err != nil {
						t.Fatal(err)
					}
				}
			}
			req := fetchReq(topic, 60_000, 0)
			req.Version = 11
			fetch := func() (finishFunc, error) {
				finish, _, err := begin(t.Context(), req.Key(), req.Version, frame(req)[8:])
				return finish, err
			}
			waiting, err1 := fetch()
			queued, err2 := fetch()
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			answer := make(chan []byte, 1)
			go func() {
				var all []byte
				parts, _, _ := waiting(t.Context())
				for i := range parts {
					all, _ = parts[i].AppendTo(all)
				}
				answer <- all
			}()
			p := f.part("t", 0)
			until(t, "the fetch waits", func() bool {
				p.mu.Lock()
				defer p.mu.Unlock()
				return len(p.polls) > 0
			})

			cut.Store(true)
			node.keep(node.Image())
			f.set(config.AuthorizerMode, config.AuthorizerEnforce)
			node.b.current.since.Store(nil) // as after PermissionAge
			secret := batch(t, "secret", 1)
			if resp := ask[*kmsg.ProduceResponse](f.nodes[2].dial(t, "one"), 9, produceReq(topic, 0, secret, 1)); resp.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Fatalf("%+v", resp)
			}
			if bytes.Contains(<-answer, secret[headerBytes:]) {
				t.Error("a fetch that waited gets the record")
			}
			if _, _, err := queued(t.Context()); err != errOutdated {
				t.Errorf("a fetch behind another one: error %v", err)
			}
			if _, err := fetch(); err != errOutdated {
				t.Errorf("a new fetch: error %v", err)
			}
		})
	}
}
