package kerberos

import (
	"errors"
	"strings"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// This file verifies a client's ticket and authenticator (RFC 4120, section 3.2.3).

// maxSkew is the tolerated difference between clocks. It is the default of MIT Kerberos, Java and Active Directory.
const maxSkew = 5 * time.Minute

// anonymousFlag marks a ticket that the KDC has issued without authenticating anybody (RFC 8062).
const anonymousFlag = 16

// openTicket decrypts a ticket with one of the service's keys. It tries every version, because keytabs for Active
// Directory often have wrong version numbers. All names of an account there share its key, and a keytab may list only
// one of them, so all keys are tried for an unknown name. That is safe: nothing protects the name, and only the key
// proves that a ticket is for this service.
func openTicket(ticket messages.Ticket, keys []longTermKey) (messages.EncTicketPart, error) {
	var none messages.EncTicketPart
	service := serviceOf(ticket)
	own := keysWhere(keys, func(k longTermKey) bool { return k.owner.equalFold(service) })
	candidates := own
	if len(own) == 0 {
		candidates = keys
	}

	switch {
	case !isAES(ticket.EncPart.EType):
		return none, refuse(notAES, "the ticket has the encryption type %d", ticket.EncPart.EType)
	case len(ticket.EncPart.Cipher) < minCiphertext:
		return none, errors.New("the ticket is too short")
	}

	for _, key := range candidates {
		if key.KeyType != ticket.EncPart.EType {
			continue
		}
		if err := ticket.Decrypt(key.EncryptionKey); err == nil {
			return ticket.DecryptedEncPart, nil
		}
	}

	if len(own) == 0 {
		known := strings.Join(owners(keys), ", ")
		return none, refuse(wrongService, "it is for %.100q, and the keytab has %s", service, known)
	}

	why := oldKeytab
	newest := newestVersion(own)
	if ticket.EncPart.KVNO > 0 && ticket.EncPart.KVNO < newest {
		why = oldTicket
	}
	return none, refuse(why, "no key of %s decrypts the ticket, which has kvno %d and encryption type %d; the keytab's newest kvno is %d",
		own[0].owner, ticket.EncPart.KVNO, ticket.EncPart.EType, newest)
}

func serviceOf(ticket messages.Ticket) Principal {
	return Principal{Components: ticket.SName.NameString, Realm: ticket.Realm}
}

// checkTicket verifies that a decrypted ticket may be used now. The addresses in it are ignored, as by Kafka, because
// proxies and NAT change them.
func checkTicket(ticket messages.EncTicketPart, now time.Time) error {
	switch {
	case ticket.Flags.At(anonymousFlag) == 1:
		return errors.New("anonymous tickets are not accepted")
	case ticket.Flags.At(flags.Invalid) == 1:
		return errors.New("the ticket is postdated, and the KDC has not validated it")
	case ticket.StartTime.After(now.Add(maxSkew)):
		return refuse(clockSkew, "the ticket is valid only from %s", ticket.StartTime.UTC().Format(time.RFC3339))
	case ticket.EndTime.Before(now.Add(-maxSkew)):
		return refuse(expired, "it ended at %s", ticket.EndTime.UTC().Format(time.RFC3339))
	}
	return checkKey(ticket.Key)
}

// openAuthenticator decrypts the proof that the sender has the ticket's session key, and checks that it is recent.
func openAuthenticator(request *messages.APReq, sessionKey types.EncryptionKey, now time.Time) (types.Authenticator, error) {
	var none types.Authenticator
	if len(request.EncryptedAuthenticator.Cipher) < minCiphertext {
		return none, errors.New("the authenticator is too short")
	}
	if err := request.DecryptAuthenticator(sessionKey); err != nil {
		return none, errors.New("the authenticator was not made with the ticket's session key")
	}

	if ahead := madeAt(request.Authenticator).Sub(now); ahead.Abs() > maxSkew {
		return none, refuse(clockSkew, "the client's clock differs from this node's by %v, and the limit is %v", ahead.Round(time.Second), maxSkew)
	}
	return request.Authenticator, nil
}

func madeAt(a types.Authenticator) time.Time {
	return a.CTime.Add(time.Duration(a.Cusec) * time.Microsecond)
}

func hasKey(key types.EncryptionKey) bool { return len(key.KeyValue) > 0 }
