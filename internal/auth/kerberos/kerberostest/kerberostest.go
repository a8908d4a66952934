// Package kerberostest issues Kerberos tickets as a KDC would, and writes keytabs and credential caches, for tests.
package kerberostest

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/oiweiwei/gokrb5.fork/v9/asn1tools"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/adtype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/asnAppTag"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// Realm is the realm of the names that have none.
const Realm = "EXAMPLE.TEST"

// Key is a principal's long-term key.
type Key struct {
	types.EncryptionKey
	Owner   string
	Version int
}

// NewKey returns a random AES-256 key of version 1.
func NewKey(owner string) Key {
	return Key{EncryptionKey: RandomKey(etypeID.AES256_CTS_HMAC_SHA1_96), Owner: owner, Version: 1}
}

// RandomKey returns a key of an AES or RC4 encryption type.
func RandomKey(encryptionType int32) types.EncryptionKey {
	size := 16
	if encryptionType == etypeID.AES256_CTS_HMAC_SHA1_96 || encryptionType == etypeID.AES256_CTS_HMAC_SHA384_192 {
		size = 32
	}
	value := make([]byte, size)
	_, _ = rand.Read(value) // It never fails.
	return types.EncryptionKey{KeyType: encryptionType, KeyValue: value}
}

func parse(name string) (types.PrincipalName, string) {
	parsed, realm := types.ParseSPNString(name)
	return parsed, cmp.Or(realm, Realm)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// File writes a temporary file, and returns its path.
func File(t testing.TB, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, content, 0o600))
	return path
}

// Krb5Conf returns the path of a configuration with which no KDC is contacted, and no host name is looked up.
func Krb5Conf(t testing.TB) string {
	t.Helper()
	return File(t, []byte(`[libdefaults]
default_realm = `+Realm+`
dns_lookup_kdc = false
dns_canonicalize_hostname = false
qualify_shortname = ""
`))
}

// Keytab returns the content of a keytab.
func Keytab(t testing.TB, keys ...Key) []byte {
	t.Helper()
	file := keytab.New()
	for _, key := range keys {
		name, realm := parse(key.Owner)
		owner := keytab.Principal{NumComponents: int16(len(name.NameString)), Realm: realm, Components: name.NameString, NameType: name.NameType}
		file.Entries = append(file.Entries, keytab.Entry{
			Principal: owner, Timestamp: time.Now(), KVNO8: uint8(key.Version), KVNO: uint32(key.Version), Key: key.EncryptionKey,
		})
	}
	raw, err := file.Marshal()
	check(t, err)
	return raw
}

// Ticket is a ticket before its encryption, so that a test can change it.
type Ticket struct {
	messages.EncTicketPart
	Service Key
}

// NewTicket returns a client's ticket for the owner of a key. It is valid from now on for an hour.
func NewTicket(client string, service Key) *Ticket {
	name, realm := parse(client)
	now := time.Now().UTC().Truncate(time.Second)
	return &Ticket{Service: service, EncTicketPart: messages.EncTicketPart{
		Flags: types.NewKrbFlags(), Key: RandomKey(etypeID.AES256_CTS_HMAC_SHA1_96), CName: name, CRealm: realm,
		AuthTime: now, StartTime: now, EndTime: now.Add(time.Hour),
	}}
}

// AddGroups adds authorization data of a size in bytes, as Active Directory does for a user's groups. A KDC copies
// the data from a ticket-granting ticket to the tickets that it issues.
func (k *Ticket) AddGroups(t testing.TB, size int) {
	t.Helper()
	const unassignedType = 1000
	inner, err := asn1.Marshal(types.AuthorizationData{{ADType: unassignedType, ADData: make([]byte, size)}})
	check(t, err)
	k.AuthorizationData = types.AuthorizationData{{ADType: adtype.ADIfRelevant, ADData: inner}}
}

// Sealed returns the ticket as a KDC sends it.
func (k *Ticket) Sealed(t testing.TB) messages.Ticket {
	t.Helper()
	plain, err := asn1.Marshal(k.EncTicketPart)
	check(t, err)
	plain = asn1tools.AddASNAppTag(plain, asnAppTag.EncTicketPart)
	sealed, err := crypto.GetEncryptedData(plain, k.Service.EncryptionKey, keyusage.KDC_REP_TICKET, k.Service.Version)
	check(t, err)

	name, realm := parse(k.Service.Owner)
	return messages.Ticket{TktVNO: 5, Realm: realm, SName: name, EncPart: sealed}
}

// Authenticator returns what an honest client sends with the ticket, if it does not ask for mutual authentication.
func (k *Ticket) Authenticator(t testing.TB) types.Authenticator {
	t.Helper()
	authenticator, err := types.NewAuthenticator(k.CRealm, k.CName)
	check(t, err)
	authenticator.Cksum = types.Checksum{CksumType: 0x8003, Checksum: append([]byte{16}, make([]byte, 23)...)}
	return authenticator
}

// Request returns the AP-REQ for the ticket and an authenticator.
func (k *Ticket) Request(t testing.TB, authenticator types.Authenticator) messages.APReq {
	t.Helper()
	request, err := messages.NewAPReq(k.Sealed(t), k.Key, authenticator)
	check(t, err)
	return request
}

// FirstToken returns a client's first token.
func FirstToken(t testing.TB, request messages.APReq) []byte {
	t.Helper()
	message, err := request.Marshal()
	check(t, err)
	oid, err := asn1.Marshal(gssapi.OIDKRB5.OID())
	check(t, err)
	return asn1tools.AddASNAppTag(append(append(oid, 1, 0), message...), 0)
}

// LastToken returns a client's choice of no security layer, with an authorization id that may be empty.
func LastToken(t testing.TB, key types.EncryptionKey, authorizationID string) []byte {
	t.Helper()
	token, err := gssapi.NewInitiatorWrapToken([]byte("\x01\x00\x00\x00"+authorizationID), key)
	check(t, err)
	raw, err := token.Marshal()
	check(t, err)
	return raw
}

// Cache returns the content of a credential cache of version 4, which belongs to the client of the first ticket.
func Cache(t testing.TB, tickets ...*Ticket) []byte {
	t.Helper()
	out := cacheWriter{5, 4, 0, 0}
	out.principal(tickets[0].CName, tickets[0].CRealm)
	for _, k := range tickets {
		sealed := k.Sealed(t)
		raw, err := sealed.Marshal()
		check(t, err)

		out.principal(k.CName, k.CRealm)
		out.principal(sealed.SName, sealed.Realm)
		out = binary.BigEndian.AppendUint16(out, uint16(k.Key.KeyType))
		out.data(k.Key.KeyValue)
		for _, at := range []time.Time{k.AuthTime, k.StartTime, k.EndTime, k.EndTime} {
			out.number(int(at.Unix()))
		}
		out = append(out, make([]byte, 13)...) // There are no flags, addresses or authorization data.
		out.data(raw)
		out.data(nil)
	}
	return out
}

type cacheWriter []byte

func (w *cacheWriter) number(n int) { *w = binary.BigEndian.AppendUint32(*w, uint32(n)) }

func (w *cacheWriter) data(b []byte) {
	w.number(len(b))
	*w = append(*w, b...)
}

func (w *cacheWriter) principal(name types.PrincipalName, realm string) {
	w.number(int(name.NameType))
	w.number(len(name.NameString))
	w.data([]byte(realm))
	for _, component := range name.NameString {
		w.data([]byte(component))
	}
}
