package httpserver

import (
	"cmp"
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

var errOtherToken = errors.New("the token is not the one in --metrics-token-file")

// bearer returns the token of a request. The scheme's name may have any case, and several spaces
// may follow it (RFC 9110, section 11).
func bearer(r *http.Request) (token string, ok bool) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimLeft(token, " "), ok && strings.EqualFold(scheme, "Bearer")
}

// byToken passes requests whose bearer token matches the file at path to next, and all others to otherwise. It reads
// the file each time, so a new token needs no restart.
func (g *guard) byToken(path string, next, otherwise http.Handler) http.Handler {
	if path == "" {
		return otherwise
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if shown, ok := bearer(r); ok && (secureOf(r) != nil || overLoopback(r)) {
			token, err := config.ReadToken(path)
			if err == nil && subtle.ConstantTimeCompare([]byte(shown), []byte(token)) == 1 {
				next.ServeHTTP(w, r)
				return
			}
			if _, super := g.superByToken(r); !super {
				g.audit.LoginRefused(g.attempt("", r), cmp.Or(err, errOtherToken).Error())
			}
		}
		otherwise.ServeHTTP(w, r)
	})
}
