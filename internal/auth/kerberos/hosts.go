package kerberos

import (
	"context"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// resolver is the part of net.Resolver that finds the names of a host.
type resolver interface {
	LookupCNAME(ctx context.Context, host string) (string, error)
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupAddr(ctx context.Context, addr string) ([]string, error)
}

const (
	// lookupTimeout bounds all lookups for one host. It leaves time for a second name server.
	lookupTimeout = 10 * time.Second
	// maxAliases bounds a chain of CNAME records.
	maxAliases = 8
)

// normalHost returns a host name as principals have it.
func normalHost(host string) string { return strings.ToLower(strings.TrimSuffix(host, ".")) }

// isNameOf reports whether a name is the full name of a host, or lacks only a domain at its end.
func isNameOf(name, full string) bool { return strings.HasPrefix(full+".", name+".") }

// hostNames returns the names that the principal of a host may have. The given one comes first, and DNS is asked only
// if the caller goes on. So DNS, which is not authenticated, can't redirect a name that the KDC knows.
func hostNames(ctx context.Context, dns resolver, conf krb5Conf, host string) iter.Seq[string] {
	others := sync.OnceValue(func() []string { return otherNames(ctx, dns, conf, host) })
	return func(yield func(string) bool) {
		seen := []string{host}
		if !yield(host) {
			return
		}

		for _, name := range others() {
			if slices.Contains(seen, name) {
				continue
			}
			seen = append(seen, name)
			if !yield(name) {
				return
			}
		}
	}
}

// otherNames returns the names that MIT Kerberos or Kafka's Java client would use for a host. As there, a failed lookup
// is no error.
func otherNames(ctx context.Context, dns resolver, conf krb5Conf, host string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	if _, err := netip.ParseAddr(host); err == nil {
		return reverseNames(ctx, dns, host) // Kafka's Java client does so whatever krb5.conf says.
	}

	isShort := !strings.Contains(host, ".")
	domains, hasDomain := conf["libdefaults qualify_shortname"]
	if isShort && hasDomain && domains[0] != "" {
		names = append(names, normalHost(host+"."+domains[0]))
	}

	if isOff(conf.get("libdefaults dns_canonicalize_hostname")) {
		if !isShort || hasDomain {
			return names
		}
		// qualify_shortname defaults to the resolver's search domain, which only a lookup reveals.
		isAlias := func(name string) bool { return !isNameOf(host, name) }
		return slices.DeleteFunc(canonicalNames(ctx, dns, host), isAlias)
	}

	names = append(names, canonicalNames(ctx, dns, host)...)
	if isOff(conf.get("libdefaults rdns")) {
		return names
	}
	addrs, _ := dns.LookupHost(ctx, host)
	if len(addrs) == 0 {
		return names
	}
	return append(names, reverseNames(ctx, dns, addrs[0])...)
}

// canonicalNames follows a short name or an alias to the host's own name. Go's resolver takes one step in each lookup.
func canonicalNames(ctx context.Context, dns resolver, host string) (names []string) {
	for range maxAliases {
		next, err := dns.LookupCNAME(ctx, host)
		if err != nil || normalHost(next) == normalHost(host) {
			break
		}
		names = append(names, normalHost(next))
		host = next
	}
	return names
}

// reverseNames returns the first name of an address, if it has any. The others may be those of other hosts.
func reverseNames(ctx context.Context, dns resolver, addr string) []string {
	names, _ := dns.LookupAddr(ctx, addr)
	if len(names) == 0 {
		return nil
	}
	return []string{normalHost(names[0])}
}
