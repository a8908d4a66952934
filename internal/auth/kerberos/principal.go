package kerberos

import (
	"slices"
	"strings"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// Principal is a Kerberos name, such as alice@EXAMPLE.COM or kafka/h1.example.com@EXAMPLE.COM.
type Principal struct {
	Components []string
	Realm      string
}

// ParsePrincipal splits a name. The realm is empty if the name has none.
func ParsePrincipal(name string) Principal {
	parsed, realm := types.ParseSPNString(name)
	return Principal{Components: parsed.NameString, Realm: realm}
}

// String returns the name with its realm, if it has one.
func (p Principal) String() string {
	name := strings.Join(p.Components, "/")
	if p.Realm == "" {
		return name
	}
	return name + "@" + p.Realm
}

func (p Principal) equal(other Principal) bool {
	return p.Realm == other.Realm && slices.Equal(p.Components, other.Components)
}

// equalFold compares names as Active Directory does. Other KDCs tell such names apart, so it must never decide who a
// client is.
func (p Principal) equalFold(other Principal) bool {
	return strings.EqualFold(p.Realm, other.Realm) && slices.EqualFunc(p.Components, other.Components, strings.EqualFold)
}

// isOf reports whether p is a principal of a service, such as kafka.
func (p Principal) isOf(service string) bool {
	return len(p.Components) > 0 && strings.EqualFold(p.Components[0], service)
}

// isAt reports whether p is a service on a host, whose name may be short.
func (p Principal) isAt(host string) bool {
	return len(p.Components) > 1 && isNameOf(normalHost(host), normalHost(p.Components[1]))
}

func (p Principal) wireName() types.PrincipalName {
	return types.PrincipalName{NameType: nametype.KRB_NT_PRINCIPAL, NameString: p.Components}
}
