// Package audit logs the requests that destroy or skip data, or change what other clients may do. Denials and
// authentications are in package auth, whose Audit writes both kinds of entries to one log.
//
// Every Kafka API, every tag of the admin protocol and every HTTP route has a Declaration, which names the events that it
// logs, or says why it logs none. The tests in test/features/audit cause each declared event, and look for its entry.
//
// The node that authorizes a request logs it. That node knows the user and the client's address, and a node to which it
// forwards the request logs nothing. Before it acts, it announces the request with a durable entry, so a crash can lose
// the outcome of a request, but not who has made it.
package audit

// Event is a kind of change. Its value is the message of its entries, on which operators' tools rely. The messages are
// listed in docs/permissions.md.
type Event string

// Events of all requests. Their field "api" names the Kafka API or the HTTP route. Declarations leave them out.
const (
	// Requested announces an authorized request. The entries of its changes follow, or Failed.
	Requested Event = "a change was requested"
	// Failed has the error of a request, or of some of its items. After a timeout, they may take effect all the same.
	Failed Event = "a requested change has failed"
	// DryRunRefused has a policy's reason for refusing a request that only validates.
	DryRunRefused Event = "a policy has refused a dry run"
)

// Events of topics.
const (
	TopicsCreated      Event = "topics were created"
	TopicsAutoCreated  Event = "topics were created because a client has asked for them"
	TopicsDeleted      Event = "topics were deleted"
	TopicsGrown        Event = "topics have more partitions"
	RecordsDeleted     Event = "records were deleted"
	ErasureBegun       Event = "an erasure was begun"
	ReplicasReassigned Event = "a reassignment was changed"
	UncleanElection    Event = "an unclean leader election was run"
)

// Events of groups and transactions.
const (
	OffsetsSet        Event = "a group's offsets were set"
	OffsetsDeleted    Event = "a group's offsets were deleted"
	GroupDeleted      Event = "a group was deleted"
	MemberRemoved     Event = "a member was removed from a group"
	TransactionEnded  Event = "a transaction was ended by an administrator"
	TransactionFenced Event = "a transaction was aborted by fencing its producer"
)

// Events of the schema registry.
const (
	SchemaRegistered     Event = "a schema was registered"
	SchemaDeleted        Event = "a schema was deleted"
	SchemaSettingChanged Event = "a setting of the schema registry was changed"
)

// Events of certificates.
const (
	CertificatesRevoked Event = "certificates were revoked"
	RevocationUndone    Event = "a revocation of certificates was undone"
)

// Events of the cluster.
const (
	ConfigChanged      Event = "a config was changed"
	ConfigsRepeated    Event = "configs were set or unset as they were"
	ACLCreated         Event = "ACL created"
	ACLDeleted         Event = "ACL deleted"
	PolicySet          Event = "a topic policy was set"
	PolicyDeleted      Event = "a topic policy was deleted"
	QuotasChanged      Event = "quotas were changed"
	CredentialChanged  Event = "a user's credential was changed"
	NodeRemoved        Event = "a node was removed from the cluster"
	DirectoryAbandoned Event = "the old data directory of a node was given up"
	BackupCommand      Event = "an order about backups was carried out"
	LinkCommand        Event = "an order about a link was carried out"
	FileCollected      Event = "a file was collected for a debug bundle"
)

// ClientsDisconnected is logged by each node that has closed connections for an administrator.
const ClientsDisconnected Event = "clients were disconnected"

// Declaration says what an API, a tag or a route writes to the audit log. The zero value declares nothing, which tests
// reject.
type Declaration struct {
	// Events are those that a request may log.
	Events []Event
	// Exemption says why there are no events.
	Exemption string
}

// Logs declares the events of a request.
func Logs(events ...Event) Declaration { return Declaration{Events: events} }

// Exempt declares that a request is not logged although it changes something, and says why.
func Exempt(why string) Declaration { return Declaration{Exemption: why} }

// The declarations that many requests share.
var (
	ReadOnly = Exempt("it changes nothing")
	// Producing is for requests that write records, and for those that run a producer's own transactions.
	Producing = Exempt("it is a producer's ordinary work")
	// Consuming is for requests by which a group's member keeps its membership, or acknowledges the records that it got.
	Consuming = Exempt("it is a member's ordinary work")
	// Authenticating is for requests that begin or end a session.
	Authenticating = Exempt("authentications have entries of their own")
)

// Valid reports whether d has either events or an exemption.
func (d Declaration) Valid() bool { return (len(d.Events) > 0) != (d.Exemption != "") }
