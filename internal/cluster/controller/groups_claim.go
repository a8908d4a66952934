package controller

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// keepPreviousClaim completes a change of the cluster-wide configs from have to want, by editing want. If the change
// replaces the groups claim while groups are denied, the same command records the old claim, because the new one may be
// a typo. Every change passes here, whether it follows the nodes' flags or comes from an operator.
func (r *round) keepPreviousClaim(have, want map[string]string) {
	old := have[config.AuthorizerGroupsClaim]
	next := want[config.AuthorizerGroupsClaim]
	if old == next {
		return
	}

	previous := config.SplitList(want[config.AuthorizerPreviousClaims])
	if old != "" && len(r.builder.ACLs().DeniedGroups()) > 0 {
		previous = append(previous, old)
	}

	previous = slices.DeleteFunc(previous, func(claim string) bool { return claim == next })
	slices.Sort(previous)
	if len(previous) == 0 {
		delete(want, config.AuthorizerPreviousClaims)
	} else {
		want[config.AuthorizerPreviousClaims] = strings.Join(slices.Compact(previous), ",")
	}
}
