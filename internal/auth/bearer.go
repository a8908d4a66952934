package auth

import (
	"errors"
	"strings"
)

// maxBearer bounds a message of OAUTHBEARER. It has room for MaxGroups names of 90 bytes.
const maxBearer = 128 << 10

// errBearer refuses a message that does not conform to RFC 7628.
var errBearer = errors.New("malformed OAUTHBEARER message: it begins with n,, and has a field auth=Bearer TOKEN")

// ParseBearer reads the first message of the mechanism OAUTHBEARER (RFC 7628, section 3.1). It returns the token, and
// the authorization identity (as), which is empty if the token alone determines the user. Extensions (KIP-342) have no
// meaning here.
func ParseBearer(message []byte) (token, as string, err error) {
	if len(message) > maxBearer {
		return "", "", errBearer
	}
	header, rest, _ := strings.Cut(string(message), "\x01")
	fields, ended := strings.CutSuffix(rest, "\x01\x01")
	binding, id, ok := strings.Cut(header, ",")
	id, closed := strings.CutSuffix(id, ",")
	if !ended || !ok || !closed || binding != "n" && binding != "y" {
		return "", "", errBearer
	}
	if id != "" {
		name, named := strings.CutPrefix(id, "a=")
		if as, err = saslName(name); !named || err != nil || strings.Contains(name, ",") {
			return "", "", errBearer
		}
	}
	for field := range strings.SplitSeq(fields, "\x01") {
		key, value, ok := strings.Cut(field, "=")
		scheme, credentials, _ := strings.Cut(value, " ")
		switch {
		case !ok, key == "auth" && (token != "" || !strings.EqualFold(scheme, "Bearer") || credentials == ""):
			return "", "", errBearer
		case key == "auth":
			token = credentials
		}
	}
	if token == "" {
		return "", "", errBearer
	}
	return token, as, nil
}
