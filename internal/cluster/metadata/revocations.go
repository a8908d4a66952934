package metadata

import "github.com/chronik-go/chronik/internal/auth/certs"

// RevocationsVersion is the first version of the peer protocol whose nodes know Image.Revocations.
const RevocationsVersion = 9

// Revocations returns the revoked certificates.
func (b *Builder) Revocations() certs.RevocationList { return b.revocations }

// PutRevocations replaces the revoked certificates. If there are any, it excludes the nodes that would admit them.
func (b *Builder) PutRevocations(list certs.RevocationList) {
	b.revocations = list
	b.changed = true
	if len(list) > 0 {
		b.RequireVersion(RevocationsVersion)
	}
}
