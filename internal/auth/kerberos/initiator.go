package kerberos

import (
	"errors"
	"fmt"

	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
	"github.com/twmb/franz-go/pkg/sasl"
)

// initiator is the client's side of one authentication (RFC 4752, section 3.1). It always asks for mutual authentication.
type initiator struct {
	authenticator types.Authenticator
	context       securityContext
	verified      bool   // The broker has proved who it is.
	onVerified    func() // It is called at that moment.
}

// initiate returns the session and the first token of a login.
func initiate(who Principal, c credential, onVerified func()) (sasl.Session, []byte, error) {
	if err := checkKey(c.key); err != nil {
		return nil, nil, err
	}
	authenticator, err := types.NewAuthenticator(who.Realm, who.wireName())
	if err != nil {
		return nil, nil, err
	}
	authenticator.Cksum = flagsChecksum(gssapi.ContextFlagMutual | gssapi.ContextFlagSequence | gssapi.ContextFlagInteg)

	request, err := messages.NewAPReq(c.ticket, c.key, authenticator)
	if err != nil {
		return nil, nil, err
	}
	types.SetFlag(&request.APOptions, flags.APOptionMutualRequired)
	message, err := request.Marshal()
	if err != nil {
		return nil, nil, err
	}

	context := securityContext{key: c.key, sequence: uint32(authenticator.SeqNumber)}
	return &initiator{authenticator: authenticator, context: context, onVerified: onVerified}, contextToken(requestToken, message), nil
}

// Challenge implements sasl.Session. The last answer must still be sent.
func (i *initiator) Challenge(token []byte) (done bool, answer []byte, err error) {
	if !i.verified {
		if err := guarded(func() error { return i.verify(token) }); err != nil {
			return false, nil, fmt.Errorf("the broker has not proved its Kerberos identity: %w", err)
		}
		i.verified = true
		i.onVerified()
		return false, []byte{}, nil
	}

	if err := i.context.checkLayers(token); err != nil {
		return false, nil, err
	}
	answer, err = i.context.wrap([]byte(noSecurityLayer))
	return true, answer, err
}

// verify checks the broker's reply, and adopts the key in it.
func (i *initiator) verify(token []byte) error {
	message, err := contextMessage(replyToken, token)
	if err != nil {
		return err
	}
	var reply messages.APRep
	if err := reply.Unmarshal(message); err != nil {
		return err
	}
	if err := reply.DecryptEncPart(i.context.key); err != nil {
		return err
	}

	proof := reply.DecryptedEncPart
	if proof.CTime.Unix() != i.authenticator.CTime.Unix() || proof.Cusec != i.authenticator.Cusec {
		return errors.New("its reply is for another request")
	}
	if !hasKey(proof.Subkey) {
		return nil
	}

	i.context.key = proof.Subkey
	i.context.flags |= acceptorSubkey
	return checkKey(proof.Subkey)
}
