package httpserver

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
)

// errHost rejects a browser request whose Host header does not name this node.
var errHost = &refusal{http.StatusMisdirectedRequest, "the host name in the request is not one of this node's: use " +
	"localhost, an IP address, or the name that the node advertises"}

// isLocal reports whether a program on the node's own machine makes a request. Such a program needs no authentication
// for some pages. A request that is seen to come through a proxy is not local. But a proxy's requests can look like
// any program's, so a protected node gives local requests no special access by default.
func isLocal(r *http.Request) bool {
	return overLoopback(r) && !forwarded(r) && namesLoopback(r.Host)
}

// overLoopback reports whether a request has come over a connection that does not leave the node's
// machine, so that no other machine can read it.
func overLoopback(r *http.Request) bool {
	c := connOf(r)
	return c != nil && auth.HostOf(c.RemoteAddr()).IsLoopback() && auth.HostOf(c.LocalAddr()).IsLoopback()
}

// forwarded says whether a proxy passes a request on: it has a header that only proxies add, or is
// of HTTP/1.0, which nginx before 1.29.7 speaks by default.
func forwarded(r *http.Request) bool {
	if !r.ProtoAtLeast(1, 1) {
		return true
	}
	for name := range r.Header {
		if name == "Forwarded" || name == "Via" || name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-") {
			return true
		}
	}
	return false
}

// namesLoopback reports whether a Host header names localhost or a loopback address, as it does for a program on this
// machine or at the other end of a tunnel. A proxy that adds no header, as HAProxy by default, passes on its public
// name or address.
func namesLoopback(host string) bool {
	host = hostName(host)
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.Unmap().IsLoopback()
}

// hostName returns the name or address in a request's Host, without the port.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.TrimSuffix(strings.ToLower(strings.Trim(host, "[]")), ".")
}

// knowsHost says whether a request's Host is this node: localhost, an IP address, or one of
// Config.Hosts.
func (g *guard) knowsHost(host string) bool {
	host = hostName(host)
	if host == "localhost" || slices.ContainsFunc(g.hosts, func(known string) bool { return strings.EqualFold(known, host) }) {
		return true
	}
	_, err := netip.ParseAddr(host)
	return err == nil
}

// rebindingRisk reports whether a browser asks for a host that the node does not know. A foreign web page can
// have its own name resolve to this node (DNS rebinding), and could then read the pages that need no
// authentication. Other programs may use any name, for example Prometheus the name of a load balancer.
func (g *guard) rebindingRisk(r *http.Request) bool {
	_, browser := r.Header["Accept-Language"]
	return (browser || strings.HasPrefix(r.UserAgent(), "Mozilla/")) && !g.knowsHost(r.Host)
}
