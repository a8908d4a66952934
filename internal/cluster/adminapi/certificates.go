package adminapi

import (
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
)

// Revocations has the certificates that a node rejects.
type Revocations struct {
	// Cluster applies on all nodes.
	Cluster certs.RevocationList `json:"cluster"`
	// File comes from the node's certs.RevokedFile.
	File certs.RevocationList `json:"file,omitempty"`
}

// RevocationCommand adds a revocation to the cluster's list, or removes it.
type RevocationCommand struct {
	// Revocation covers all certificates issued so far, by the cluster's clock, if its time is zero.
	Revocation certs.Revocation `json:"revocation"`
	Undo       bool             `json:"undo,omitempty"`
}

// RevocationResult is the response to a RevocationCommand, also in a dry run.
type RevocationResult struct {
	// Code is Kafka's error code, and Error its message. Both are zero values after a success.
	Code  int16  `json:"code,omitempty"`
	Error string `json:"error,omitempty"`

	// Revocation has the time that applies.
	Revocation certs.Revocation `json:"revocation"`
	// User is the name that clients with the subject get. It is empty if no mapping rule matches.
	User string `json:"user,omitempty"`
	// Nodes are the running nodes whose own certificates are revoked.
	Nodes []int32 `json:"nodes,omitempty"`
}

// ExpiredCertificate says that a node's certificate, or a CA in its chain, has expired.
type ExpiredCertificate struct {
	Node int32 `json:"node"`
	// Listener is the Kafka listener with the certificate. It is empty for the peer port and the HTTP ports.
	Listener string    `json:"listener,omitempty"`
	Since    time.Time `json:"since"`
	// Avoided says that the node leads only what no other node can, and is not offered to the listener's clients.
	Avoided bool `json:"avoided,omitempty"`
}
