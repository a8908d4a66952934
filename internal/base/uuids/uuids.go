// Package uuids has the operations on UUIDs that the standard library lacks.
package uuids

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"uuid"
)

// FromBytes returns the UUID whose binary form is b.
func FromBytes(b []byte) (uuid.UUID, error) {
	if len(b) != len(uuid.UUID{}) {
		return uuid.Nil(), fmt.Errorf("invalid UUID (got %d bytes)", len(b))
	}
	return uuid.UUID(b), nil
}

// Derive returns the name-based UUID of version 5 (RFC 9562, section 5.5). Replicas derive topic ids with it while they
// apply a command, so its result must never change.
func Derive(namespace uuid.UUID, name []byte) uuid.UUID {
	sum := sha1.Sum(slices.Concat(namespace[:], name))
	return WithVersion(uuid.UUID(sum[:]), 5)
}

// Version returns the version of id (RFC 9562, section 4.2).
func Version(id uuid.UUID) byte { return id[6] >> 4 }

// WithVersion returns id with the given version, and with the variant of RFC 9562.
func WithVersion(id uuid.UUID, version byte) uuid.UUID {
	id[6] = id[6]&0x0f | version<<4
	id[8] = id[8]&0x3f | 0x80
	return id
}
