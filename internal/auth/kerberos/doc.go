// Package kerberos has both sides of the SASL mechanism GSSAPI (RFC 4752) with Kerberos 5 (RFC 4120, RFC 4121). An
// Acceptor authenticates the clients of a node, and a Client logs a cluster link or a command in. Only AES keys are
// used. No security layer is offered, as in Kafka, so confidentiality needs TLS.
//
// # The library
//
// All cryptography and all Kerberos messages come from github.com/oiweiwei/gokrb5.fork/v9 (Apache 2.0, pure Go). Its
// origin, github.com/jcmturner/gokrb5/v8, has had no release since 2023, and can't encode the reply for mutual
// authentication. The fork is maintained, encodes that reply, and lets a caller dial the KDC. Both link the same five
// small modules, of which github.com/hashicorp/go-uuid is under the MPL 2.0. Bindings to MIT Kerberos would need cgo.
//
// Some parts of the library are avoided, so check these reasons before using more of it:
//
//   - Its acceptor takes the client's name from the authenticator, which the client writes, and compares it with the
//     ticket's without regard to case. ADMIN could log in as admin. Here the principal comes from the ticket alone.
//   - Its replay cache is global and unbounded, and takes two logins in one microsecond for a replay.
//   - It panics on short ciphertexts and on truncated credential caches, and ignores the rotation of wrap tokens.
//   - Its error for a truncated keytab contains the keys.
//   - Its reader of krb5.conf ignores includes, and rejects values that MIT Kerberos allows.
//   - Its client renews tickets in goroutines that nobody can wait for.
//   - Its ordinary request for a ticket names the wrong realm of the client from the second foreign realm on, and
//     follows referrals by itself. Its functions for S4U2Self do neither.
package kerberos
