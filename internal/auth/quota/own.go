package quota

import (
	"net/netip"
	"slices"
)

// EntitiesOf returns the entities whose quotas may apply to a user at an address, in the order of Entities. It leaves out
// those that name a client id and no user, because they may belong to others.
func (s *Set) EntitiesOf(user string, addr netip.Addr) (own []Entity) {
	for e := range s.Unsorted() {
		namesNobody := e.User.Name == "" && e.Client.Name == "" && e.IP.Name == ""
		if namesNobody || e.User == Named(user) || e.IP == Named(addr.String()) {
			own = append(own, e)
		}
	}

	slices.SortFunc(own, compareEntities)
	return own
}
