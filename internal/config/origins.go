package config

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"
)

// CORSOrigins returns the origins in HTTPOrigins as browsers send them: without a final slash or a default port.
func (n *Node) CORSOrigins() (origins []string) {
	for origin := range strings.FieldsSeq(strings.ReplaceAll(n.HTTPOrigins, ",", " ")) {
		scheme, _, _ := strings.Cut(origin, ":")
		defaultPort := map[string]string{"http": ":80", "https": ":443"}[scheme]
		origins = append(origins, strings.TrimSuffix(strings.TrimSuffix(origin, "/"), defaultPort))
	}
	return origins
}

func checkOrigins(n *Node) string {
	neverSent := func(c rune) bool { return c == '*' || c > unicode.MaxASCII }
	for _, origin := range n.CORSOrigins() {
		u, err := url.Parse(origin)
		if err != nil || u.Host == "" || origin != u.Scheme+"://"+u.Host || strings.ContainsFunc(origin, neverSent) {
			return fmt.Sprintf("%s is not an origin: write SCHEME://HOST or SCHEME://HOST:PORT in ASCII, without a path or a wildcard", clip(origin))
		}
	}
	return ""
}
