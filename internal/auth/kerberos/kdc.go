package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/client"
	"github.com/oiweiwei/gokrb5.fork/v9/krberror"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
)

// ErrKDCUnreachable is wrapped by the error of a login that needs a new ticket while no KDC answers.
var ErrKDCUnreachable = errors.New("no Kerberos KDC can be reached")

// kdcDialTimeout is short, because a realm usually has several KDCs. The library waits 5 seconds for each response.
const kdcDialTimeout = 2 * time.Second

// ticketGranting is the first component of the service that issues tickets.
const ticketGranting = "krbtgt"

// askKDC gets a new ticket for service/host.
func askKDC(ctx context.Context, id *identity, service, host string) (got credential, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conf := id.conf.forLibrary()
	conf.LibDefaults.DefaultTktEnctypeIDs = requestedTypes(id.keys)

	// Active Directory fails the library's negotiation of FAST.
	kdc := client.NewWithPassword(strings.Join(id.Components, "/"), id.Realm, "", conf,
		client.Dialer(kdcDialer{ctx}), client.DisablePAFXFAST(true))
	defer kdc.Destroy() // A referral to another realm starts a goroutine.

	err = guarded(func() (err error) {
		got, err = exchangeWithKDC(kdc, id, Principal{Components: []string{service, host}, Realm: id.conf.realmOf(host)})
		return err
	})
	if err != nil {
		return credential{}, explainKDC(err, id.Principal, service+"/"+host)
	}
	return got, nil
}

// requestedTypes returns the AES types, those of the client's keys first. The KDC takes the first one that the client
// has for its reply, and may need another for the session key.
func requestedTypes(keys []longTermKey) []int32 {
	var own, others []int32
	for _, kind := range aesTypes {
		if slices.ContainsFunc(keys, func(k longTermKey) bool { return k.KeyType == kind }) {
			own = append(own, kind)
		} else {
			others = append(others, kind)
		}
	}
	return append(own, others...)
}

// exchangeWithKDC gets a ticket-granting ticket, and with that the service's. If the service's realm is empty, the
// client's KDC is asked, which may refer to another.
func exchangeWithKDC(kdc *client.Client, id *identity, service Principal) (credential, error) {
	granting, err := logIn(kdc, id)
	if err != nil {
		return credential{}, err
	}

	realm := id.Realm
	if service.Realm != "" && service.Realm != realm {
		granting, err = requestTicket(kdc, granting, realm, Principal{Components: []string{ticketGranting, service.Realm}})
		if err != nil {
			return credential{}, err
		}
		realm = service.Realm
	}
	return requestTicket(kdc, granting, realm, service)
}

// logIn returns the ticket-granting ticket of the credential cache, or gets one with the keytab.
func logIn(kdc *client.Client, id *identity) (credential, error) {
	if id.keys == nil {
		granting := id.fromCache(ticketGranting, id.Realm)
		if !granting.validAt(time.Now()) {
			return credential{}, fmt.Errorf("the tickets in %s have expired: run kinit", id.cachePath)
		}
		return granting, nil
	}

	for _, key := range id.keys {
		kdc.Credentials.WithEncryptionKey(key.EncryptionKey)
	}
	request, err := messages.NewASReqForTGT(id.Realm, kdc.Config, id.wireName())
	if err != nil {
		return credential{}, err
	}
	reply, err := kdc.ASExchange(id.Realm, request, 0)
	return issued(reply.KDCRepFields), err
}

func requestTicket(kdc *client.Client, granting credential, realm string, service Principal) (credential, error) {
	_, reply, err := kdc.TGSREQGenerateAndExchange(service.wireName(), realm, granting.ticket, granting.key, false)
	return issued(reply.KDCRepFields), err
}

func issued(reply messages.KDCRepFields) credential {
	return credential{ticket: reply.Ticket, key: reply.DecryptedEncPart.Key, start: time.Now(), end: reply.DecryptedEncPart.EndTime}
}

// kdcAdvice explains the usual failures. The library keeps only the text of a KDC's error, so they are found by that.
var kdcAdvice = []struct{ symptom, advice string }{
	{"KDC_ERR_S_PRINCIPAL_UNKNOWN", "the KDC does not know that service: check the service name, and use the broker's full host name"},
	{"KDC_ERR_C_PRINCIPAL_UNKNOWN", "the KDC does not know the client: check the principal and its realm"},
	{"KDC_ERR_CLIENT_REVOKED", "the client's account is locked or disabled"},
	{"KDC_ERR_ETYPE_NOSUPP", string(notAES)},
	{"KRB_AP_ERR_TKT_EXPIRED", string(expired)},
	{"KRB_AP_ERR_SKEW", string(clockSkew)},
	{"clock skew", string(clockSkew)},
	{"KDC_ERR_PREAUTH_FAILED", staleKeytab},
	{"error decrypting AS_REP", staleKeytab},
}

const staleKeytab = "the client's keytab does not match the KDC, probably because it is old: export the keytab again"

func explainKDC(err error, who Principal, service string) error {
	failed := fmt.Sprintf("%s gets no Kerberos ticket for %s", who, service)
	for _, known := range kdcAdvice {
		if strings.Contains(err.Error(), known.symptom) {
			return fmt.Errorf("%s: %s", failed, known.advice)
		}
	}

	if cause, ok := errors.AsType[krberror.Krberror](err); ok && cause.RootCause == krberror.NetworkingError {
		_, details, _ := strings.Cut(err.Error(), "via TCP: ")
		return fmt.Errorf("%s: %w, check krb5.conf: %s", failed, ErrKDCUnreachable, details)
	}
	return fmt.Errorf("%s: %w", failed, err)
}

// kdcDialer makes connections that end with a context.
type kdcDialer struct{ ctx context.Context }

// Dial implements client.KDCDialer.
func (d kdcDialer) Dial(network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: kdcDialTimeout}
	conn, err := dialer.DialContext(d.ctx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(d.ctx, func() { conn.Close() })
	return conn, nil
}
