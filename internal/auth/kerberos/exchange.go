package kerberos

import (
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// maxToken bounds a client's token, in bytes. Active Directory's tickets list the user's groups, and reach 64 KiB. A
// client may send a second ticket with it, to delegate its credentials.
const maxToken = 256 << 10

// Exchange is the server's side of one authentication (RFC 4752, section 3.2):
//
//  1. The client sends its ticket and an authenticator.
//  2. If it has asked for mutual authentication, it gets a reply, and answers with an empty token. librdkafka asks for
//     that, and Java does not.
//  3. The server offers its security layers, and the client chooses.
type Exchange struct {
	acceptor *Acceptor
	awaits   step
	client   Principal
	user     string
	context  securityContext
}

type step int

const (
	awaitsTicket step = iota
	awaitsAcknowledgement
	awaitsChoice
	ended
)

// NewExchange begins an authentication.
func (a *Acceptor) NewExchange() *Exchange { return &Exchange{acceptor: a} }

// Principal returns the client's name in its ticket, or "" until a ticket has been decrypted.
func (e *Exchange) Principal() string { return e.client.String() }

// Step processes a token of the client. When the client is authenticated, it returns the user's name and no answer. An
// error ends the exchange. It is for the node's log, and the client may be told its Cause.
func (e *Exchange) Step(token []byte, now time.Time) (answer []byte, user string, err error) {
	err = guarded(func() (err error) {
		answer, user, err = e.step(token, now)
		return err
	})
	if err != nil {
		e.awaits = ended
		return nil, "", err
	}
	return answer, user, nil
}

func (e *Exchange) step(token []byte, now time.Time) (answer []byte, user string, err error) {
	if len(token) > maxToken {
		return nil, "", fmt.Errorf("the token has %d bytes, and the limit is %d", len(token), maxToken)
	}

	switch e.awaits {
	case awaitsTicket:
		answer, err = e.accept(token, now)
		return answer, "", err
	case awaitsAcknowledgement:
		answer, err = e.offerLayers()
		return answer, "", err
	case awaitsChoice:
		// The choice may end with an authorization id. Kafka ignores it, and so clients send whatever they like there.
		e.awaits = ended
		return nil, e.user, e.context.checkLayers(token)
	}
	return nil, "", errors.New("the authentication has ended")
}

// accept handles the client's first token.
func (e *Exchange) accept(token []byte, now time.Time) ([]byte, error) {
	message, err := contextMessage(requestToken, token)
	if err != nil {
		return nil, err
	}
	var request messages.APReq
	if err := request.Unmarshal(message); err != nil {
		return nil, errors.New("the token has a malformed AP-REQ")
	}

	sessionKey, authenticator, err := e.identify(&request, now)
	if err != nil {
		return nil, err
	}
	wanted, err := contextFlags(authenticator.Cksum)
	if err != nil {
		return nil, err
	}
	e.user, err = e.acceptor.cfg.Rules.User(e.client, e.acceptor.Realm())
	if err != nil {
		return nil, refuse(unmapped, "%v", err)
	}

	e.context = securityContext{key: sessionKey, flags: sentByAcceptor, sequence: uint32(authenticator.SeqNumber)}
	if hasKey(authenticator.SubKey) {
		if err := checkKey(authenticator.SubKey); err != nil {
			return nil, err
		}
		e.context.key = authenticator.SubKey
	}

	mutual := request.APOptions.At(flags.APOptionMutualRequired) == 1 || wanted&gssapi.ContextFlagMutual != 0
	if mutual {
		return e.reply(sessionKey, authenticator)
	}
	return e.offerLayers()
}

// identify verifies a request, and sets the client.
func (e *Exchange) identify(request *messages.APReq, now time.Time) (sessionKey types.EncryptionKey, _ types.Authenticator, _ error) {
	var none types.Authenticator
	ticket, err := openTicket(request.Ticket, e.acceptor.currentKeys())
	if err != nil {
		return sessionKey, none, err
	}

	// The KDC has written the ticket, and the client the authenticator. Only the ticket says who the client is.
	e.client = Principal{Components: ticket.CName.NameString, Realm: ticket.CRealm}
	if err := checkTicket(ticket, now); err != nil {
		return sessionKey, none, err
	}
	authenticator, err := openAuthenticator(request, ticket.Key, now)
	if err != nil {
		return sessionKey, none, err
	}
	claimed := Principal{Components: authenticator.CName.NameString, Realm: authenticator.CRealm}
	if !claimed.equalFold(e.client) { // Windows repeats the spelling that the user has typed.
		return sessionKey, none, fmt.Errorf("the authenticator names %.100q, who is not the ticket's client", claimed)
	}

	if !e.acceptor.replays.admit(request.EncryptedAuthenticator.Cipher, madeAt(authenticator), now) {
		return sessionKey, none, refuse(replayed, "its authenticator was used before")
	}

	e.acceptor.missing.accepted(serviceOf(request.Ticket))
	return ticket.Key, authenticator, nil
}

// reply proves that the node could read the ticket. It has a new key for the rest of the exchange, so a recording of the
// client's tokens is useless on every node.
func (e *Exchange) reply(sessionKey types.EncryptionKey, authenticator types.Authenticator) ([]byte, error) {
	subkey := types.EncryptionKey{KeyType: e.context.key.KeyType, KeyValue: make([]byte, len(e.context.key.KeyValue))}
	_, _ = rand.Read(subkey.KeyValue) // It never fails.
	e.context.key = subkey
	e.context.flags |= acceptorSubkey

	reply, err := messages.NewAPRep(sessionKey, messages.EncAPRepPart{
		CTime: authenticator.CTime, Cusec: authenticator.Cusec, Subkey: subkey, SequenceNumber: int64(e.context.sequence),
	})
	if err != nil {
		return nil, err
	}
	message, err := reply.Marshal()
	if err != nil {
		return nil, err
	}

	e.awaits = awaitsAcknowledgement
	return contextToken(replyToken, message), nil
}

func (e *Exchange) offerLayers() ([]byte, error) {
	e.awaits = awaitsChoice
	return e.context.wrap([]byte(noSecurityLayer))
}
