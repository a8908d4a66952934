// Package auth authenticates and authorizes clients. It has the credentials of users, the SASL
// mechanisms that check them, and access control lists (ACLs) as Kafka's StandardAuthorizer applies
// them (KIP-11, KIP-290, KIP-801).
//
// Users and ACLs are immutable values that belong to the cluster's metadata. With returns a changed
// copy, so that a request that reads one needs no lock.
package auth
