// Package quota implements Kafka's client quotas (KIP-13, KIP-124, KIP-546, KIP-599, KIP-612).
//
// A Set assigns limits to users, client ids and addresses; it is part of the metadata image. Budgets are token buckets
// that count the clients' usage on each node. So N nodes together allow N times a quota, as in Kafka.
package quota

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/base/cow"
)

// Kind is the quantity that a quota bounds.
type Kind uint8

// The kinds of quotas.
const (
	ProduceRate    Kind = iota // bytes a second that are produced
	FetchRate                  // bytes a second that are fetched
	RequestTime                // percent of one CPU's time
	MutationRate               // partitions a second that are created or deleted
	ConnectionRate             // connections a second
	kinds
)

var kindNames = [kinds]string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate"}

// String returns Kafka's name of the quota.
func (k Kind) String() string {
	if k >= kinds {
		return fmt.Sprintf("quota kind %d", uint8(k))
	}
	return kindNames[k]
}

// ParseKind returns the kind with one of Kafka's names.
func ParseKind(name string) (Kind, bool) {
	i := slices.Index(kindNames[:], name)
	return Kind(max(i, 0)), i >= 0
}

// Part is the user, the client id or the address of an entity. The zero value means that the entity
// has none.
type Part struct {
	Set  bool
	Name string // empty: the default, for those without a quota of their own
}

// Named returns the Part with a name.
func Named(name string) Part { return Part{Set: true, Name: name} }

// Default is the Part for all that have no quota of their own.
var Default = Part{Set: true}

// Entity is the subject of a quota: a user, a client id, both, or an IP address.
type Entity struct{ User, Client, IP Part }

// maxName bounds the bytes of a name.
const maxName = 1 << 10

// invalidCombination is Kafka's text for an entity whose parts do not go together.
const invalidCombination = "Invalid quota entity combination"

// Check returns an error if an entity is invalid.
func (e Entity) Check() error {
	switch {
	case !e.User.Set && !e.Client.Set && !e.IP.Set:
		return errors.New("a quota is for a user, a client id, both, or an IP address, and none is given")
	case e.IP.Set && (e.User.Set || e.Client.Set):
		return fmt.Errorf("%s: a quota for an IP address can't be for a user or a client id as well", invalidCombination)
	case max(len(e.User.Name), len(e.Client.Name), len(e.IP.Name)) > maxName:
		return fmt.Errorf("a name has more than %d bytes", maxName)
	case e.IP.Name != "":
		if _, err := netip.ParseAddr(e.IP.Name); err != nil {
			return fmt.Errorf("%q is not a valid IP address", e.IP.Name)
		}
	}
	return nil
}

// Change sets a quota of an entity, or removes it if Value is 0.
type Change struct {
	Entity Entity
	Kind   Kind
	Value  float64
}

// String returns the change as the log shows it, for example user=ann,client=*:
// producer_byte_rate=1000.
func (c Change) String() string {
	var who []string
	for _, p := range []struct {
		kind string
		part Part
	}{{"user", c.Entity.User}, {"client", c.Entity.Client}, {"ip", c.Entity.IP}} {
		if p.part.Set {
			who = append(who, p.kind+"="+cmp.Or(p.part.Name, "*"))
		}
	}
	value := "none"
	if c.Value != 0 {
		value = strconv.FormatFloat(c.Value, 'f', -1, 64)
	}
	return fmt.Sprintf("%s: %s=%s", strings.Join(who, ","), c.Kind, value)
}

// Check returns an error if a change is invalid. Rates of bytes and connections are whole numbers,
// as in Kafka.
func (c Change) Check() error {
	e, k, value := c.Entity, c.Kind, c.Value
	if err := e.Check(); err != nil {
		return err
	}
	switch {
	case k >= kinds:
		return fmt.Errorf("%s is not known", k)
	case e.IP.Set != (k == ConnectionRate):
		return fmt.Errorf("%s is not for this kind of entity: %s is for IP addresses, all others are for users and client ids", k, ConnectionRate)
	case math.IsNaN(value) || math.IsInf(value, 0) || value < 0:
		return fmt.Errorf("%s is %v, and must be above 0: remove the quota to have no limit, or use ACLs to keep a client out", k, value)
	case k != RequestTime && k != MutationRate && value != math.Trunc(value):
		return fmt.Errorf("%s is %v, and must be a whole number", k, value)
	}
	return nil
}

// Values are the quotas of an entity by Kind; 0: none.
type Values [kinds]float64

// Set holds all quotas. It never changes. The nil set is empty.
type Set struct {
	by cow.Map[Entity, Values]
	of [kinds]int // how many entities have a quota of the kind
}

// With returns the quotas after some changes, which must have been checked.
func (s *Set) With(changes ...Change) *Set {
	next := &Set{}
	if s != nil {
		*next = *s
	}
	by := next.by.Edit()
	for _, c := range changes {
		v, _ := by.Get(c.Entity)
		if v[c.Kind] != 0 {
			next.of[c.Kind]--
		}
		if c.Value != 0 {
			next.of[c.Kind]++
		}
		if v[c.Kind] = c.Value; v == (Values{}) {
			by.Delete(c.Entity)
		} else {
			by.Put(c.Entity, v)
		}
	}
	if next.by = by.Map(); next.by.Len() == 0 {
		return nil
	}
	return next
}

// Len returns the number of entities with quotas.
func (s *Set) Len() int {
	if s == nil {
		return 0
	}
	return s.by.Len()
}

// Of returns the quotas that were set for exactly this entity.
func (s *Set) Of(e Entity) Values {
	if s == nil {
		return Values{}
	}
	v, _ := s.by.Get(e)
	return v
}

// Unsorted yields all entities with quotas without copying them, in any order.
func (s *Set) Unsorted() iter.Seq[Entity] {
	if s == nil {
		s = &Set{}
	}
	return s.by.Keys()
}

// Entities returns all entities with quotas, in a deterministic order.
func (s *Set) Entities() []Entity {
	if s == nil {
		return nil
	}
	return slices.SortedFunc(s.by.Keys(), compareEntities)
}

func compareEntities(a, b Entity) int {
	return cmp.Or(comparePart(a.User, b.User), comparePart(a.Client, b.Client), comparePart(a.IP, b.IP))
}

func comparePart(a, b Part) int {
	if a.Set != b.Set {
		return map[bool]int{false: -1, true: 1}[a.Set]
	}
	return strings.Compare(a.Name, b.Name)
}

// Limit is the quota that applies to a client.
type Limit struct {
	Rate float64 // the allowance for a second, in the kind's unit; 0: there is no limit
	// Of identifies the budget: clients with the same Of share one budget. A default quota gives each user, client id
	// or address a budget of its own.
	Of Entity
}

// For returns the limit of a kind for a client. Of the quotas that match, the most specific one applies: user quotas
// come before client id quotas, and names before defaults.
func (s *Set) For(k Kind, user, client string) Limit {
	if s == nil || s.of[k] == 0 {
		return Limit{}
	}
	u, c := Named(user), Named(client)
	both, one, other := Entity{User: u, Client: c}, Entity{User: u}, Entity{Client: c}
	for _, m := range [...]struct{ set, budget Entity }{
		{both, both}, {Entity{User: u, Client: Default}, both}, {one, one},
		{Entity{User: Default, Client: c}, both}, {Entity{User: Default, Client: Default}, both}, {Entity{User: Default}, one},
		{other, other}, {Entity{Client: Default}, other},
	} {
		if v := s.Of(m.set)[k]; v != 0 {
			return Limit{v, m.budget}
		}
	}
	return Limit{}
}

// ForIP returns how many connections a second an address may open.
func (s *Set) ForIP(addr netip.Addr) Limit {
	if s == nil || s.of[ConnectionRate] == 0 {
		return Limit{}
	}
	e := Entity{IP: Named(addr.Unmap().WithZone("").String())}
	for _, of := range [...]Entity{e, {IP: Default}} {
		if v := s.Of(of)[ConnectionRate]; v != 0 {
			return Limit{v, e}
		}
	}
	return Limit{}
}
