package kerberos

import (
	"net/netip"
	"slices"
	"strings"
)

// realmsOf returns the realms in which to look for a host. Without a mapping in krb5.conf, the client's own KDC may
// know the host or refer to its realm. Then come the guesses of Java and of MIT Kerberos.
func (c krb5Conf) realmsOf(host, clientRealm string) []string {
	if realm := c.realmOf(host); realm != "" {
		return []string{realm}
	}

	guesses := []string{c.defaultRealm()}
	if _, err := netip.ParseAddr(host); err != nil {
		_, domain, _ := strings.Cut(host, ".")
		guesses = append(guesses, strings.ToUpper(domain))
	}

	realms := []string{clientRealm}
	for _, realm := range guesses {
		if realm != "" && !slices.Contains(realms, realm) {
			realms = append(realms, realm)
		}
	}
	return realms
}

// trustPath returns the realms through which a client gets from one realm to another, which is the last of them.
func (c krb5Conf) trustPath(from, to string) []string {
	if _, configured := c["capaths "+from+" "+to]; !configured {
		return hierarchyPath(from, to)
	}

	// Java lets the first intermediate realm have an entry of its own. A dot stands for a direct trust.
	path := []string{to}
	for {
		before := slices.DeleteFunc(slices.Clone(c["capaths "+from+" "+path[0]]), func(realm string) bool {
			return realm == "." || realm == from || slices.Contains(path, realm)
		})
		if len(before) == 0 {
			return path
		}
		path = append(before, path...)
	}
}

// hierarchyPath leads up to the common parent of two realms, and down again (RFC 4120, section 1.2).
func hierarchyPath(from, to string) []string {
	up := withParents(from)
	down := withParents(to)
	if common := slices.IndexFunc(up, func(realm string) bool { return slices.Contains(down, realm) }); common >= 0 {
		down = down[:slices.Index(down, up[common])]
		up = up[:common+1]
	}

	slices.Reverse(down)
	return append(up[1:], down...)
}

// withParents returns A.B.C, B.C and C for A.B.C.
func withParents(realm string) (realms []string) {
	for more := true; more; _, realm, more = strings.Cut(realm, ".") {
		realms = append(realms, realm)
	}
	return realms
}
