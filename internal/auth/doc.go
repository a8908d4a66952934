// Package auth authenticates and authorizes clients. It has the credentials of users, the SASL
// mechanisms that check them, and access control lists (ACLs) as Kafka's StandardAuthorizer applies
// them (KIP-11, KIP-290, KIP-801).
//
// Users and ACLs are immutable values that belong to the cluster's metadata. With returns a changed copy, so that a
// request that reads either needs no lock.
//
// A resource is covered if any ACL applies to it, for whichever principal. In trial mode, denials are logged but not
// enforced. A decoy is a fake credential that hides from a client that a user does not exist. The console is Chronik's
// web UI.
package auth
