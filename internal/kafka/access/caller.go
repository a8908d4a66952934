package access

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
)

// Caller is the client that makes the requests of a connection.
type Caller struct {
	auth.Identity
	Host netip.Addr

	// user is the cluster user that the client authenticated as with a password, or empty.
	user string
	// account stands for the password that it has used. It is nil if the web console makes a request for a user that was not in this
	// node's metadata yet. Such a Caller is used for only one request.
	account *auth.Account
	// token is nil unless the client has authenticated with one. Its permissions end at until, unless that is zero.
	token *auth.Token
	until time.Time
	// kerberos says that the client has authenticated with a ticket.
	kerberos bool
	// disconnected says that an administrator has ended the connection.
	disconnected atomic.Bool

	mu     sync.Mutex
	policy *auth.Policy // the policy that the cache below is valid for
	// kept caches the operations that the caller may perform on each resource.
	kept map[resource]auth.Operations
}

// NewCaller returns the caller with an identity, whose requests come from an IP address.
func NewCaller(who auth.Identity, host string) *Caller {
	addr, _ := netip.ParseAddr(host)
	return &Caller{Identity: who, Host: addr.Unmap().WithZone("")}
}

// Token returns the token that the caller has authenticated with, or nil.
func (c *Caller) Token() *auth.Token { return c.token }

// HasTicket says whether the caller has authenticated with Kerberos.
func (c *Caller) HasTicket() bool { return c.kerberos }

// NeedsACLs says whether the caller's authentication counts only while ACLs are enforced.
func (c *Caller) NeedsACLs() bool { return c.token != nil && c.token.NeedsACLs }

// HasAccount says whether the caller has authenticated as one of the cluster's users, which may be
// deleted at any time.
func (c *Caller) HasAccount() bool { return c.user != "" }

// Account returns the account of the caller's password, or nil.
func (c *Caller) Account() *auth.Account { return c.account }

// Disconnect makes the caller's requests fail, also those that wait. Any goroutine may call it.
func (c *Caller) Disconnect() { c.disconnected.Store(true) }

type resource struct {
	kind auth.ResourceType
	name string
}

// maxKept bounds the authorization results that are cached for a connection. For more resources, and
// for names longer than capacity.MaxKeptName, the ACLs are looked up each time.
const maxKept = 512

// operations returns the operations that the caller may perform on a resource. For a resource that
// is used again and again this costs one lookup, however many ACLs there are.
func (c *Caller) operations(p *auth.Policy, kind auth.ResourceType, name string) auth.Operations {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.policy != p {
		c.policy, c.kept = p, map[resource]auth.Operations{}
	}
	k := resource{kind, name}
	ops, ok := c.kept[k]
	if !ok {
		ops = p.Allowed(c.Identity, c.Host, kind, name)
		if len(c.kept) < maxKept && len(name) <= capacity.MaxKeptName {
			c.kept[k] = ops
		}
	}
	return ops
}
