package proxy

import (
	"encoding/binary"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// Person identifies a user of another node's console. At most one of User and Certificate is not
// empty.
type Person struct {
	// User is the name of a user who authenticated with a password. Certificate is the name in a client certificate or
	// a token.
	User, Certificate string
	// Groups are those of the token.
	Groups []auth.Principal
	// Host is the IP address of the browser.
	Host string
}

// Call returns the call that makes a request for the person. The request is in Kafka's protocol, without its size.
func (p Person) Call(request []byte) (method uint16, body []byte) {
	method = rpc.MethodConsole
	body = appendText(appendText(appendText(nil, p.User), p.Certificate), p.Host)
	if len(p.Groups) > 0 {
		method = rpc.MethodConsoleGroups
		body = appendGroups(body, p.Groups)
	}
	return method, append(body, request...)
}

// TakePerson is the reverse of Person.Call. The request is a part of b.
func TakePerson(method uint16, b []byte) (p Person, request []byte, err error) {
	for _, field := range []*string{&p.User, &p.Certificate, &p.Host} {
		if *field, b, err = takeText(b); err != nil {
			return p, nil, err
		}
	}
	if method == rpc.MethodConsoleGroups {
		p.Groups, b, err = takeGroups(b)
	}
	return p, b, err
}

// appendGroups appends the number of groups, which is at most auth.MaxGroups, and then each group.
func appendGroups(b []byte, groups []auth.Principal) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(groups)))
	for _, group := range groups {
		b = appendText(b, string(group))
	}
	return b
}

func takeGroups(b []byte) (groups []auth.Principal, rest []byte, err error) {
	if len(b) < 2 {
		return nil, nil, errMalformed
	}
	rest = b[2:]
	for range binary.BigEndian.Uint16(b) {
		var group string
		if group, rest, err = takeText(rest); err != nil {
			return nil, nil, err
		}
		groups = append(groups, auth.Principal(group))
	}
	return groups, rest, nil
}
