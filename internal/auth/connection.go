package auth

import (
	"cmp"
	"net"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/config"
)

// Connection describes a client's connection as its listener knows it before the first request.
type Connection struct {
	// Listener is the name of the listener, and Protocol its security protocol. An empty Protocol
	// stands for config.Plaintext.
	Listener string
	Protocol config.Protocol
	// Certificate is the name in the client's certificate, which the listener has verified. It is
	// empty if the client has presented none.
	Certificate string
	// User is the user logged in to the console. On other connections users authenticate with SASL requests.
	User string
	// Account stands for the password of User. Nil means the present one.
	Account *Account
	// Token is the token that a client of an HTTP port has presented, or nil.
	Token *Token
	// UserAgent is the header of that name from a client of the HTTP gateway.
	UserAgent string
	// Local and Remote are the addresses of the two ends. Behind a load balancer, Remote is the
	// balancer's.
	Local, Remote net.Addr
	// Socket is nil for a connection without a socket.
	Socket Socket
	// Holder counts what the connection holds of the node's shared limits. It may be nil.
	Holder *waits.Holder
}

// Name returns the name of the client's user, or "" if the connection does not identify one.
func (c Connection) Name() string {
	if c.Token != nil {
		return c.Token.Principal.Name()
	}
	return cmp.Or(c.Certificate, c.User)
}

// Identity returns the client as the ACLs see it.
func (c Connection) Identity() Identity {
	switch {
	case c.Token != nil:
		return c.Token.Identity
	case c.Name() != "":
		return User(c.Name()).Alone()
	}
	return Anonymous.Alone()
}

// Socket is the server's end of a Connection. Only the first stage of a request may call Linger, Closing
// and Delay.
type Socket interface {
	// ClosedByClient says whether the client has closed the connection, even if some of its requests
	// are still unread.
	ClosedByClient() bool
	// CloseWhen makes the server close the connection within seconds once ended returns true, even if the client sends
	// nothing. Another goroutine calls ended.
	CloseWhen(ended func() bool)
	// Linger makes a stopping server half-close the connection at first. The server stops writing, but reads the
	// client's requests until the client notices the close.
	Linger()
	// Closing says whether the half-close described at Linger has begun, so that new requests get no response.
	Closing() bool
	// Delay says that the request would wait on purpose, and needs so many bytes with its frame. It reports whether the
	// server has moved it to the budget for such requests. Otherwise the request must not wait.
	Delay(bytes int64) (moved bool)
}
