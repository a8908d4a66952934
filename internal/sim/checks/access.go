package checks

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Access is the model of authorization. An administrator grants and revokes permissions, and records
// the interval in which each change took effect. A change is in force on every node once it has been
// acknowledged and Bound has passed. So a request must be served if it was allowed at every moment from
// Bound before it was sent until its response, and must be denied if there was no such moment.
type Access struct {
	w *Model
	// Bound is how long an acknowledged change may take to be in force on every node.
	Bound time.Duration
	// Enforced is the time from which all nodes enforced ACLs. It is zero before that.
	Enforced time.Time
	Users    []*User
}

// User is a principal whose permissions change.
type User struct {
	Name string
	// Password is the salted password. It is nil for a user that authenticates with a certificate.
	Password []byte
	Exists   Switch
	Rules    []*Rule
	// AtOnce means that the cluster has no faults, so a change is in force as soon as it is acknowledged.
	AtOnce bool
}

// Rule is an ACL that the administrator creates and deletes.
type Rule struct {
	Switch
	ACL auth.ACL
}

// Switch is the history of whether a user or an ACL exists (on) or not (off). It starts as off.
type Switch struct {
	flips []flip
	// Unsure is true if a request for the last change may still be under way, because an attempt was not answered. The
	// administrator must not request the opposite change then.
	Unsure bool
}

// flip is a change of a Switch, which took effect between begun and ended. ended is zero until the change is
// acknowledged.
type flip struct {
	on           bool
	begun, ended time.Time
}

// Begin notes that a change is about to be asked for.
func (s *Switch) Begin(now time.Time, on bool) { s.flips = append(s.flips, flip{on: on, begun: now}) }

// End notes that the last change was acknowledged.
func (s *Switch) End(now time.Time) {
	if f := &s.flips[len(s.flips)-1]; f.ended.IsZero() {
		f.ended = now
	}
}

// On returns the switch's latest position.
func (s *Switch) On() bool { return len(s.flips) > 0 && s.flips[len(s.flips)-1].on }

// always says whether the switch was certainly on, or off, during the whole time.
func (s *Switch) always(on bool, from, to time.Time) bool {
	state := false
	for _, f := range s.flips {
		switch {
		case !f.ended.IsZero() && !f.ended.After(from):
			state = f.on
		case f.begun.After(to):
			return state == on
		case f.on != state:
			return false
		}
	}
	return state == on
}

// covers says whether a rule is about an operation on a resource.
func (r *Rule) covers(op auth.Operation, kind auth.ResourceType, name string) bool {
	a := r.ACL
	switch {
	case a.Resource.Type != kind, a.Resource.Pattern == auth.Prefixed && !strings.HasPrefix(name, a.Resource.Name),
		a.Resource.Pattern == auth.Literal && a.Resource.Name != name && a.Resource.Name != auth.Wildcard:
		return false
	case a.Operation == op || a.Operation == auth.All:
		return true
	}
	return op == auth.Describe && a.Permission == auth.Allow // Read and Write imply Describe
}

// may returns whether the user was certainly allowed something during the whole time, and whether
// it was certainly forbidden.
func (u *User) may(op auth.Operation, kind auth.ResourceType, name string, from, to time.Time) (allowed, forbidden bool) {
	granted, denied := false, false // true only if certain for the whole time
	maybeGranted, maybeDenied := false, false
	for _, r := range u.Rules {
		if !r.covers(op, kind, name) {
			continue
		}
		always, never := r.always(true, from, to), r.always(false, from, to)
		if r.ACL.Permission == auth.Deny {
			denied, maybeDenied = denied || always, maybeDenied || !never
		} else {
			granted, maybeGranted = granted || always, maybeGranted || !never
		}
	}
	allowed = u.Exists.always(true, from, to) && granted && !maybeDenied
	forbidden = u.Exists.always(false, from, to) || denied || !maybeGranted
	return allowed, forbidden
}

// window returns the earliest time whose permissions a node may still apply to a request that the user sent at sent.
func (a *Access) window(u *User, sent time.Time) time.Time {
	if u.AtOnce {
		return sent
	}
	return sent.Add(-a.Bound)
}

// slowest is the factor by which a duration is stretched on the machine with the slowest clock.
const slowest = 10.0 / 7

// NewAccess returns an Access without users. bound is how old the metadata of a node may be, by its
// own clock.
func NewAccess(w *Model, bound time.Duration) *Access {
	return &Access{w: w, Bound: time.Duration(float64(bound) * slowest)}
}

// CheckAuthorization checks that a request was correctly allowed or denied. It is called when the node
// responds.
func (a *Access) CheckAuthorization(u *User, op auth.Operation, kind auth.ResourceType, name string, sent time.Time, refused bool, where string) {
	from := a.window(u, sent)
	if a.Enforced.IsZero() || from.Before(a.Enforced) {
		return // Not every node enforced ACLs yet.
	}
	switch allowed, forbidden := u.may(op, kind, name, from, a.w.Clock.Now()); {
	case refused && allowed:
		a.w.Fail("%s refuses %s to %s %s %s, who was allowed to all the time: %s", where, u.Name, op, kind, name, u.describe())
	case !refused && forbidden:
		a.w.Fail("%s lets %s %s %s %s, who was not allowed to at any time since %s: %s", where, u.Name, op, kind, name, since(from), u.describe())
	case refused:
		a.w.Counts["requests refused by ACLs"]++
	default:
		a.w.Counts["requests allowed by ACLs"]++
	}
}

// CheckLogin checks that a user's authentication correctly succeeded or failed.
func (a *Access) CheckLogin(u *User, sent time.Time, refused bool, where string) {
	from, now := a.window(u, sent), a.w.Clock.Now()
	switch {
	case refused && u.Exists.always(true, from, now):
		a.w.Fail("%s turns %s away, who exists: %s", where, u.Name, u.describe())
	case !refused && u.Exists.always(false, from, now):
		a.w.Fail("%s lets %s log in, who does not exist: %s", where, u.Name, u.describe())
	case refused:
		a.w.Counts["deleted users turned away"]++
	default:
		a.w.Counts["logins"]++
	}
}

// since returns a time as the trace shows it.
func since(t time.Time) string { return t.Sub(engine.Epoch).String() }

// describe returns all that has happened to a user's permissions.
func (u *User) describe() string {
	var b strings.Builder
	write := func(what string, s *Switch) {
		for _, f := range s.flips {
			ended := "without an answer"
			if !f.ended.IsZero() {
				ended = "until " + since(f.ended)
			}
			fmt.Fprintf(&b, " %s: %v from %s %s;", what, f.on, since(f.begun), ended)
		}
	}
	write("exists", &u.Exists)
	for _, r := range u.Rules {
		write(r.ACL.String(), &r.Switch)
	}
	return strings.TrimSuffix(b.String(), ";")
}
