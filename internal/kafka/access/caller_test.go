package access

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

// A client needs no permission to be refused, and the answers last as long as its connection.
func TestAConnectionKeepsNoOverlongNamesOfResources(t *testing.T) {
	who, policy, before := NewCaller(auth.User("a").Alone(), "127.0.0.1"), &auth.Policy{}, liveHeap()
	for i := range maxKept {
		if who.operations(policy, auth.Topic, fmt.Sprintf("%0*d", wire.MaxString, i)).Has(auth.Describe) {
			t.Fatal("allowed")
		}
	}
	if kept := liveHeap() - before; kept > maxKept*wire.MaxString/4 {
		t.Errorf("%d bytes are kept", kept)
	}
	runtime.KeepAlive(who)
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// Java writes a link-local address with its zone, and so do the ACLs that come from Kafka.
func TestADenialForAnAddressWithAZoneApplies(t *testing.T) {
	topic := auth.Resource{Type: auth.Topic, Name: "t", Pattern: auth.Literal}
	for _, host := range []string{"fe80::1", "fe80::1%eth0", "fe80:0:0:0:0:0:0:1%2"} {
		deny := auth.ACL{Resource: topic, Principal: "User:a", Host: host, Operation: auth.Read, Permission: auth.Deny}
		if err := deny.Check(); err != nil {
			t.Fatal(err)
		}
		allow := deny
		allow.Host, allow.Permission = auth.Wildcard, auth.Allow
		p := &auth.Policy{ACLs: (*auth.ACLs)(nil).With([]auth.ACL{allow, deny}, nil)}
		for from, want := range map[string]bool{"fe80::1%eth0": false, "fe80::2%eth0": true} {
			if got := NewCaller(auth.User("a").Alone(), from).operations(p, auth.Topic, "t").Has(auth.Read); got != want {
				t.Errorf("%s: a client at %s may read: %v", deny, from, got)
			}
		}
	}
}

// A link-local address is unique on one link only. Another machine may have it on another link.
func TestAPermissionForOneLinkDoesNotApplyOnAnother(t *testing.T) {
	topic := auth.Resource{Type: auth.Topic, Name: "t", Pattern: auth.Literal}
	allow := auth.ACL{Resource: topic, Principal: "User:a", Host: "fe80::1%eth0", Operation: auth.Write, Permission: auth.Allow}
	p := &auth.Policy{ACLs: (*auth.ACLs)(nil).With([]auth.ACL{allow}, nil)}
	for _, from := range []string{"fe80::1%eth1", ""} {
		c := NewCaller(auth.User("a").Alone(), from)
		if c.operations(p, auth.Topic, "t").Has(auth.Write) || p.AllowedOnAny(c.Identity, c.Host, auth.Write, auth.Topic) {
			t.Errorf("a client at %q may write: %s", from, p.Rule(c.Identity, c.Host, auth.Write, auth.Topic, "t"))
		}
	}
}
