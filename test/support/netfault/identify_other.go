//go:build !linux

package netfault

import "net/netip"

// ByProcess always returns other here: finding the process of a socket needs Linux.
func ByProcess(_ func() map[int]string, other string) func(client, server netip.AddrPort) string {
	return func(_, _ netip.AddrPort) string { return other }
}
