package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/client"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/errorcode"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
)

// maxHops bounds the realms that a walk along trusts visits, and a chain of referrals. It is MIT Kerberos's limit.
const maxHops = 10

// errNoTrust is wrapped by the error for a realm that the client can't get to.
var errNoTrust = errors.New("no trust leads")

// isNotFound reports whether a service may still be found under another name, or in another realm.
func isNotFound(err error) bool { return isUnknownService(err) || errors.Is(err, errNoTrust) }

func isUnknownService(err error) bool {
	refusal, ok := errors.AsType[messages.KRBError](err)
	return ok && refusal.ErrorCode == errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN
}

// grantingTicket is a ticket-granting ticket, with the realm whose KDC takes it.
type grantingTicket struct {
	credential
	realm string
}

// asGranting returns a ticket that leads to a KDC. ok is false for the ticket of any other service.
func asGranting(c credential) (_ grantingTicket, ok bool) {
	if len(c.service.Components) != 2 || c.service.Components[0] != ticketGranting {
		return grantingTicket{}, false
	}
	return grantingTicket{credential: c, realm: c.service.Components[1]}, true
}

// ticketSearch gets the tickets of services in any realm that trusts the client's.
type ticketSearch struct {
	kdc *client.Client
	id  *identity
	own grantingTicket
}

// find returns the ticket for the first name of a host that a KDC knows, and the principals that it has asked for.
func (s ticketSearch) find(service string, hosts iter.Seq[string]) (_ credential, tried []string, failure error) {
	for host := range hosts {
		tried = append(tried, service+"/"+host)
		got, err := s.atHost(service, host)
		if !isNotFound(err) {
			return got, tried, err
		}
		if !errors.Is(failure, errNoTrust) { // A missing trust says more than an unknown name.
			failure = err
		}
	}
	return credential{}, tried, failure
}

// atHost looks for service/host in each realm that the host may belong to. The error is that of the first realm,
// because the others are guesses.
func (s ticketSearch) atHost(service, host string) (credential, error) {
	var first error
	for _, realm := range s.id.conf.realmsOf(host, s.id.Realm) {
		got, err := s.inRealm(realm, service, host)
		if err == nil {
			return got, nil
		}

		first = cmp.Or(first, err)
		if !isNotFound(first) {
			break
		}
	}
	return credential{}, first
}

// inRealm asks the KDC of a realm for service/host, and follows its referrals (RFC 6806, section 8).
func (s ticketSearch) inRealm(realm, service, host string) (credential, error) {
	at, err := s.enter(realm)
	if err != nil {
		return credential{}, err
	}

	for range maxHops {
		// The plain request comes first, because some KDCs reject the other, or rename the service in their reply.
		got, err := s.request(at, false, service, host)
		if isUnknownService(err) {
			got, err = s.request(at, true, service, host)
		}

		next, isReferral := asGranting(got)
		if err != nil || !isReferral {
			return got, err
		}
		at = next
	}
	return credential{}, fmt.Errorf("%w to the service within %d referrals", errNoTrust, maxHops)
}

// enter returns a ticket-granting ticket for a realm.
func (s ticketSearch) enter(realm string) (grantingTicket, error) {
	if realm == s.own.realm {
		return s.own, nil
	}

	w := trustWalk{ticketSearch: s, path: s.id.conf.trustPath(s.own.realm, realm)}
	if got, found := w.from(s.own); found {
		return got, nil
	}
	if w.failure != nil {
		return grantingTicket{}, w.failure
	}
	return grantingTicket{}, fmt.Errorf("%w from %s to %s: check [domain_realm] and [capaths] in krb5.conf",
		errNoTrust, s.own.realm, realm)
}

// trustWalk looks for a way to the last realm of a path.
type trustWalk struct {
	ticketSearch
	path    []string
	visited []string
	failure error // the first one, apart from a missing trust
}

// from asks a KDC for the realms ahead, the farthest first. The KDC may answer with another realm, which it takes to be
// on the way. If that is a dead end, the walk goes on with the path, as in Java.
func (w *trustWalk) from(at grantingTicket) (_ grantingTicket, found bool) {
	if strings.EqualFold(at.realm, w.path[len(w.path)-1]) { // Active Directory may correct the case.
		return at, true
	}
	if slices.Contains(w.visited, at.realm) || len(w.visited) == maxHops {
		return grantingTicket{}, false
	}
	w.visited = append(w.visited, at.realm)

	ahead := w.path[slices.Index(w.path, at.realm)+1:]
	for _, realm := range slices.Backward(ahead) {
		got, err := w.request(at, false, ticketGranting, realm)
		if err != nil && !isUnknownService(err) {
			w.failure = cmp.Or(w.failure, err)
			break
		}

		if next, ok := asGranting(got); ok {
			if last, found := w.from(next); found {
				return last, true
			}
		}
	}
	return grantingTicket{}, false
}

// request sends one request for a ticket. The reply may be a ticket-granting ticket for another realm.
func (s ticketSearch) request(at grantingTicket, wantsReferral bool, components ...string) (credential, error) {
	conf := *s.kdc.Config
	name := Principal{Components: components}.wireName()
	if wantsReferral {
		conf.LibDefaults.Canonicalize = true
		name.NameType = nametype.KRB_NT_SRV_HST // MIT's KDC refers only for the services of hosts.
	}

	// Without its two additions, a request for S4U2Self is an ordinary one. doc.go says why it is built this way.
	request, err := messages.NewS4U2SelfTGSReq(messages.TGSContext{
		Now: time.Now(), Config: &conf, CName: s.id.wireName(), CRealm: s.id.Realm,
		KDCRealm: at.realm, TGT: at.ticket, SessionKey: at.key,
	}, name, messages.S4U2Self{OmitForUser: true, OmitX509User: true})
	if err != nil {
		return credential{}, err
	}

	reply, err := s.kdc.S4UExchange(request, at.realm, at.key)
	if _, isReferral := errors.AsType[messages.ErrS4UReferral](err); err != nil && !isReferral {
		return credential{}, err
	}
	return issued(reply.KDCRepFields), nil
}
