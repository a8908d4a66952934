package admin

import (
	"cmp"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
)

// minToken is the least length of a token in bytes. Wrong tokens are answered without a delay, so a
// token must be too long to be guessed.
const minToken = 20

var errOtherToken = errors.New("the token is not the one in --metrics-token-file")

// bearer returns the token of a request. The scheme's name may have any case, and several spaces
// may follow it (RFC 9110, section 11).
func bearer(r *http.Request) (token string, ok bool) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimLeft(token, " "), ok && strings.EqualFold(scheme, "Bearer")
}

// ReadToken returns the token in a file, without the white space around it. The error never
// contains the token.
func ReadToken(path string) (string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))
	if len(token) < minToken || strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return "", fmt.Errorf("%s must have one word of at least %d ASCII characters: openssl rand -hex 32 makes one", path, minToken)
	}
	return token, nil
}

// byToken passes requests with the token in a file to next, and all others to otherwise. It reads
// the file each time, so a new token needs no restart.
func (g *guard) byToken(path string, next, otherwise http.Handler) http.Handler {
	if path == "" {
		return otherwise
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if shown, ok := bearer(r); ok && (secureOf(r) != nil || overLoopback(r)) {
			token, err := ReadToken(path)
			if err == nil && subtle.ConstantTimeCompare([]byte(shown), []byte(token)) == 1 {
				next.ServeHTTP(w, r)
				return
			}
			g.audit.LoginRefused(g.attempt("", r), cmp.Or(err, errOtherToken).Error())
		}
		otherwise.ServeHTTP(w, r)
	})
}
