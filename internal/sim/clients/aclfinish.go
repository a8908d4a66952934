package clients

import (
	"crypto/sha256"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/sim/checks"
)

// rulesWithin is the time limit of FinishAccess, which makes up to seven changes in a row and sends requests to every
// node between them. A single lost response costs a client's whole timeout.
const rulesWithin = 4 * checks.WritableWithin

// FinishAccess grants and revokes permissions while the cluster has no faults. A change must be in
// force on every node as soon as it is acknowledged, also on existing connections.
func (w *Load) FinishAccess() {
	if w.Access == nil || w.Failed != nil {
		return
	}
	done := false
	w.NewClient(func(c *Client) {
		for w.Access.Enforced.IsZero() {
			c.Sleep(20 * ms)
		}
		secret := sha256.Sum256([]byte("visitor"))
		v := &visitor{aclAdmin: &aclAdmin{Client: c, stubborn: true}, user: &checks.User{Name: "visitor", Password: secret[:], AtOnce: true}}
		v.run()
		done = true
	})
	if !w.Run(w.Bound(rulesWithin), func() bool { return done }) && w.Failed == nil {
		w.Fail("permissions can't be changed %v after healing: %s", w.Bound(rulesWithin), w.Describe())
	}
}

// visitor changes a user's permissions as an administrator, and tests them on that user's connections to all nodes.
type visitor struct {
	*aclAdmin
	user  *checks.User
	conns []*guest
}

func (v *visitor) run() {
	w, u := v.w, v.user
	rule := func(p auth.Permission, name string, pattern auth.Pattern) *checks.Rule {
		r := &checks.Rule{ACL: auth.ACL{
			Resource: auth.Resource{Type: auth.Topic, Name: name, Pattern: pattern}, Principal: auth.User(u.Name),
			Host: auth.Wildcard, Operation: auth.All, Permission: p,
		}}
		u.Rules = append(u.Rules, r)
		return r
	}
	turn := func(r *checks.Rule) bool {
		return v.flip(&r.Switch, func(on bool) kmsg.Request { return aclRequest(on, r.ACL) }) && !r.Unsure
	}
	account := func() bool {
		return v.flip(&u.Exists, func(on bool) kmsg.Request { return credentialRequest(u, on) }) && !u.Exists.Unsure
	}
	if !account() {
		return // a request may still be under way, which happens if a connection is lost
	}
	v.connect()
	allow, deny := rule(auth.Allow, auth.Wildcard, auth.Literal), rule(auth.Deny, checks.TopicName(0)[:1], auth.Prefixed)
	for _, r := range []*checks.Rule{allow, deny, deny, allow, allow} {
		v.visit()
		if !turn(r) {
			return
		}
	}
	v.visit()
	if account() {
		v.visit()
	}
	w.Counts["permissions changed at rest"]++
}

// connect connects to every node, directly and in proxy mode.
func (v *visitor) connect() {
	for _, n := range v.w.Members {
		for _, tunnel := range []bool{false, true} {
			g := &guest{Client: v.Client, user: v.user}
			for range 20 {
				if g.connect(n.ID, tunnel); g.conn != nil || !n.Up() {
					break
				}
				v.Sleep(50 * ms)
			}
			v.conns = append(v.conns, g)
		}
	}
}

// visit tries to read and to write on every connection. guest.try checks the answers.
func (v *visitor) visit() {
	for _, g := range v.conns {
		for _, what := range []int{tryWrite, tryRead} {
			if g.conn != nil && !g.conn.broken {
				g.try(v.w.Model.Partitions[v.Rand.IntN(len(v.w.Model.Partitions))], what)
			}
		}
	}
}
