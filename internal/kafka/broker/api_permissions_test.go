package broker

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/server"
)

// listenerConn is a connection to a node through a listener of one mode.
type listenerConn struct {
	*client
	node *fleetNode
	mode string
	open func() *client
}

func (d *listenerConn) String() string { return fmt.Sprintf("node %d, %s", d.node.id, d.mode) }

// ask sends a request, and returns the rest of the answer after the correlation id. It returns
// false if the node closes the connection, and connects again.
func (d *listenerConn) ask(version int16, req kmsg.Request) ([]byte, bool) {
	d.send(version, req)
	_, body, err := d.frame()
	if err != nil {
		d.nc.Close()
		d.client = d.open()
	}
	return body, err == nil
}

// connectToListeners opens a listener of every mode on every node: with TLS, with logins, with both and with
// neither, at the nodes' own addresses and at one address for all. Where clients must say who they
// are, the connections are those of alice.
func (f *fleet) connectToListeners(t *testing.T) (listenerConns []*listenerConn) {
	t.Helper()
	ca := certstest.New(t, "ca")
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	alice := ca.ClientConfig("alice", time.Hour)
	for _, n := range f.nodes {
		store, err := certs.Open(ca.Dir(n.id), certs.Use{Peers: true}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		cfg := server.Config{Handler: n.b, Logger: slog.New(slog.DiscardHandler)}
		n.b.cfg.Listeners = map[string]request.ListenerConfig{}
		for _, p := range []config.Protocol{config.Plaintext, config.SSL, config.SASLPlaintext, config.SASLSSL} {
			for _, one := range []bool{false, true} {
				l := server.ListenerConfig{Name: string(p), Protocol: p, Addr: "127.0.0.1:0"}
				if one {
					l.Name += " at one address"
					n.b.cfg.Listeners[l.Name] = request.ListenerConfig{ProxyMode: true, Host: "lb.example", Port: 9999}
				}
				if p.TLS() {
					l.TLS = store.Server(certs.Requested)
					l.ClientName = func(c *x509.Certificate) (string, error) { return certs.Subject(c.RawSubject) }
				}
				cfg.Listeners = append(cfg.Listeners, l)
			}
		}
		s, err := server.New(cfg)
		if err == nil {
			err = s.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			_ = s.Shutdown(ctx) // the connections are closed
		})
		for _, l := range cfg.Listeners {
			d := &listenerConn{node: n, mode: l.Name}
			d.open = func() *client {
				c := dialAddr(t, s.Addr(l.Name))
				if l.Protocol.TLS() {
					c.nc = tls.Client(c.nc, alice)
				}
				if l.Protocol.SASL() {
					c.loginPlain("alice", "x")
				}
				return c
			}
			d.client = d.open()
			listenerConns = append(listenerConns, d)
		}
	}
	return listenerConns
}

// grant gives everybody the needs on what is called name, and nothing else.
func (f *fleet) grant(name string, needs []need) {
	f.editImage(func(img *metadata.Image) {
		var acls []auth.ACL
		for _, n := range needs {
			r := auth.Resource{Type: n.on, Name: name, Pattern: auth.Literal}
			if n.on == auth.Cluster {
				r.Name = auth.ClusterName
			}
			acls = append(acls, auth.ACL{Resource: r, Principal: auth.User(auth.Wildcard), Host: auth.Wildcard, Operation: n.op, Permission: auth.Allow})
		}
		img.ACLs = (*auth.ACLs)(nil).With(acls, nil)
	})
}

// refusedWith returns the error codes of an answer that say that the client lacks a permission, or
// has to ask another node first.
func refusedWith(v reflect.Value) (codes []int16) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return refusedWith(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			codes = append(codes, refusedWith(v.Index(i))...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.Name == "ErrorCode" {
				if c := int16(v.Field(i).Int()); slices.Contains(accessErrors, c) {
					codes = append(codes, c)
				}
			} else if f.IsExported() {
				codes = append(codes, refusedWith(v.Field(i))...)
			}
		}
	}
	return codes
}

var accessErrors = []int16{
	kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code, kerr.TransactionalIDAuthorizationFailed.Code,
	kerr.NotCoordinator.Code,
}

// The manual's table of permissions is what clients need, no more and no less: with the permissions
// of its row a client is refused by no API, and without one of them by each. It does not matter by
// which listener the client comes, and on which node it asks.
func TestEveryAPINeedsWhatItsRowSays(t *testing.T) {
	f := newGroupFleet(t, 3)
	f.coordinateTransactions(t)
	topic := f.topic("secret", 1, 2)
	f.loadGroups(t)
	listenerConns := f.connectToListeners(t)
	records := batch(t, "x", 1)
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	// outcome says which refusals an answer has.
	outcome := func(a *api, d *listenerConn) string {
		version, req := a.max, kmsg.RequestForKey(a.key)
		about(reflect.ValueOf(req).Elem(), "secret", topic.ID, records)
		switch r := req.(type) {
		case *kmsg.ProduceRequest:
			r.Acks, r.TransactionID = -1, nil
		case *kmsg.DescribeShareGroupOffsetsRequest:
			r.Groups[0].Topics[0].Partitions = []int32{9} // the partitions of the fleet would not answer
		case *kmsg.AlterShareGroupOffsetsRequest: // needs a group without members
			d.ask(1, &kmsg.ShareGroupHeartbeatRequest{GroupID: r.GroupID, MemberID: "secret", MemberEpoch: -1})
		case *kmsg.ShareFetchRequest:
			r.ShareSessionEpoch, r.IsRenewAck, r.MaxWaitMillis, r.Topics[0].Partitions[0].AcknowledgementBatches = 0, false, 0, nil
		case *kmsg.ShareAcknowledgeRequest:
			d.ask(version, &kmsg.ShareFetchRequest{GroupID: r.GroupID, MemberID: r.MemberID}) // opens the session
			r.ShareSessionEpoch = 1
		case *kmsg.StreamsGroupHeartbeatRequest:
			req = streamsJoin("secret", streams.Subtopology{SourceTopics: []string{"secret"}})
		case *kmsg.OffsetFetchRequest:
			r.Groups[0].MemberID = nil
		case *kmsg.DeleteTopicsRequest:
			r.Topics[0].TopicID = uuid.Nil() // by its name
		case *kmsg.AddPartitionsToTxnRequest:
			version = 3 // later ones are for brokers
		}
		if timeout := reflect.ValueOf(req).Elem().FieldByName("TimeoutMillis"); timeout.IsValid() {
			timeout.SetInt(1) // some wait for what the fleet's controller does not do
		}
		body, ok := d.ask(version, req)
		if !ok {
			return "the connection is closed"
		}
		resp := req.ResponseKind()
		resp.SetVersion(version)
		if resp.IsFlexible() && resp.Key() != 18 {
			body = body[1:]
		}
		if err := resp.ReadFrom(body); err != nil {
			return err.Error()
		}
		return fmt.Sprint(refusedWith(reflect.ValueOf(resp)))
	}
	for a := range served() {
		for _, d := range listenerConns {
			f.grant("secret", a.access)
			if got := outcome(a, d); got != "[]" && got != elsewhere {
				t.Errorf("%s at %s, with all permissions of its row: %s", request.APIName(a.key), d, got)
				break
			}
			for i, n := range a.access {
				f.grant("secret", slices.Delete(slices.Clone(a.access), i, i+1))
				if got := outcome(a, d); got != elsewhere && (got == "[]") != hidden[a.key][n] {
					t.Errorf("%s at %s, without %v on %v: %s", request.APIName(a.key), d, n.op, n.on, got)
				}
			}
		}
	}
}

// elsewhere is the outcome on a node that does not coordinate the group or the transactional id,
// and does not forward requests.
var elsewhere = fmt.Sprint([]int16{kerr.NotCoordinator.Code})

// hidden has the permissions without which an API refuses nothing here. Lists leave out what the
// client may not see, and a group that does not exist has no topics. A producer with a
// transactional id needs no permission on the cluster.
var hidden = map[int16]map[need]bool{
	16: {{auth.Describe, auth.Group}: true},
	22: {{auth.IdempotentWrite, auth.Cluster}: true},
	47: {{auth.Read, auth.Topic}: true},
	65: {{auth.Describe, auth.Topic}: true},
	66: {{auth.Describe, auth.TransactionalID}: true},
	69: {{auth.Describe, auth.Topic}: true},
	77: {{auth.Describe, auth.Topic}: true},
	89: {{auth.Describe, auth.Topic}: true},
}
