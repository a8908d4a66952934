// Package access authenticates clients, authorizes their requests and enforces their quotas. A node has one Guard. The
// package reads no requests besides those of SASL, and leaves it to its callers to send error responses.
//
// The package uses these terms:
//   - An image is an immutable snapshot of the cluster's metadata (metadata.Image).
//   - The policy is the ACLs together with the super users and the other authorization configs (auth.Policy).
//   - In trial mode, a request that the ACLs deny is logged, but still served.
//   - A login is one SASL authentication exchange.
//   - In proxy mode, clients reach all nodes through a single endpoint, and nodes forward requests to each other.
//
// A request passes through the package in these steps:
//
//  1. Guard.Connect gives each connection a Session. On a SASL listener the client authenticates
//     (login.go), which makes a user the session's Caller.
//  2. Before a request is read, Session.Hold waits while the client has used up a quota.
//  3. If the client has authenticated or ACLs are enforced, Guard.AwaitCurrent makes sure that this
//     node's metadata is recent (current.go). Session.Check refuses a client whose authentication is no
//     longer valid.
//  4. The caller and the policy in force (policy.go) are the request's Subject. The API's handler
//     asks the Guard about each resource that the request names (permit.go).
//  5. The request's Meter counts its bytes and its time against the client's quotas (quotas.go).
//
// A request is authorized once, on the node that the client is connected to. That node's requests to
// others on the client's behalf are not checked again, because nodes trust each other. They can be sent
// only with a Permit.
package access
