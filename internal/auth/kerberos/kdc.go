package kerberos

import (
	"context"
	"errors"
	"fmt"
	"iter"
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

// askKDC gets a new ticket for a service, under the first of a host's names that a KDC knows.
func askKDC(ctx context.Context, id *identity, service string, hosts iter.Seq[string]) (got credential, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conf := id.conf.forLibrary()
	conf.LibDefaults.DefaultTktEnctypeIDs = requestedTypes(id.keys)

	// Active Directory fails the library's negotiation of FAST.
	kdc := client.NewWithPassword(strings.Join(id.Components, "/"), id.Realm, "", conf,
		client.Dialer(kdcDialer{ctx}), client.DisablePAFXFAST(true))

	var tried []string
	err = guarded(func() error {
		own, err := logIn(kdc, id)
		if err != nil {
			return err
		}

		search := ticketSearch{kdc: kdc, id: id, own: grantingTicket{credential: own, realm: id.Realm}}
		got, tried, err = search.find(service, hosts)
		return err
	})
	if err != nil {
		return credential{}, explainKDC(err, id.Principal, tried)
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

func issued(reply messages.KDCRepFields) credential {
	sealed := reply.DecryptedEncPart
	service := Principal{Components: sealed.SName.NameString, Realm: sealed.SRealm}
	return credential{ticket: reply.Ticket, key: sealed.Key, service: service, start: time.Now(), end: sealed.EndTime}
}

// kdcAdvice explains the usual failures. The library keeps only the text of a KDC's error, so they are found by that.
var kdcAdvice = []struct{ symptom, advice string }{
	{"KDC_ERR_S_PRINCIPAL_UNKNOWN", "the KDC does not know that service: check the service name and the broker's host"},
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

func explainKDC(err error, who Principal, tried []string) error {
	failed := fmt.Sprintf("%s gets no Kerberos ticket", who)
	if len(tried) > 0 {
		failed += " for " + strings.Join(tried, " or ")
	}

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
