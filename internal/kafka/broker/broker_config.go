package broker

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/produce"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Storage gives a Broker access to its node's data directory, backups and links.
type Storage struct {
	// DataDir is described by DescribeLogDirs, which answers with an error if it is nil.
	DataDir DataDir
	// Trouble, which may be nil, says why this node's replica of a partition does not work.
	Trouble func(*metadata.Partition) (cause adminapi.Cause, detail string)
	// Placement returns the balancer's inputs, or nil unless this node leads the metadata. It may be nil.
	Placement func() *adminapi.Placement
	// Backups is nil for a node without object storage. Otherwise DownloadWait returns
	// remote.fetch.max.wait.ms.
	Backups      Backups
	DownloadWait func() time.Duration
	// Links handles queries and commands about cluster links. It may be nil.
	Links Links
	// Erasures may be nil.
	Erasures Erasures
	// Policies handles queries and commands about topic policies. It may be nil.
	Policies Policies
	// RealThreads is false in the simulator, where disk reads are not counted for clients.
	RealThreads bool
}

// Config configures a Broker. Partitions, Controller, Cluster and Forwarder are required.
type Config struct {
	Partitions request.Partitions
	Controller request.Controller
	Cluster    request.Cluster
	Forwarder  Forwarder
	Clock      clock.Clock
	Logger     *slog.Logger

	// Audit logs denied requests and authentication failures; by default it writes to Logger.
	Audit *auth.Audit
	// Tokens validates an OAUTHBEARER token at the time now, and returns its content. Nil disables
	// the mechanism.
	Tokens func(ctx context.Context, token string, now time.Time) (*auth.Token, error)
	// Kerberos authenticates GSSAPI clients. Nil disables the mechanism.
	Kerberos *kerberos.Acceptor

	// Containment lists the applications that strain the node. It may be nil.
	Containment func() adminapi.Containment
	// Notes returns the facts that the node adds to the cluster's status. It may be nil.
	Notes func() []adminapi.Note
	// Waits learns of the waits for shared limits. It may be nil.
	Waits *waits.Monitor
	// Spool takes large responses while their memory is short. It may be nil.
	Spool *spool.Spool
	// SigningKeys describes the node's keys of each token issuer. It may be nil.
	SigningKeys func() []adminapi.SigningKeys
	// Registerer registers the metrics; nil disables that.
	Registerer prometheus.Registerer
	Storage

	// Groups coordinates the consumer groups whose partitions of __consumer_offsets this node
	// leads; nil disables consumer groups.
	Groups *group.Coordinator
	// OffsetsTopic says how to create __consumer_offsets.
	OffsetsTopic InternalTopic
	// Transactions coordinates the transactional ids whose partitions of __transaction_state this
	// node leads; nil disables transactions.
	Transactions *txn.Coordinator
	// TransactionsTopic says how to create __transaction_state.
	TransactionsTopic InternalTopic

	// Quorum returns the local replica of the metadata group, nil while there is none.
	Quorum func() Quorum
	// Clocks describes the clocks of the nodes. It may be nil.
	Clocks func() []adminapi.Clock
	// ExpiredCertificates is request.Config.ExpiredCertificates.
	ExpiredCertificates func() []adminapi.ExpiredCertificate
	// Revocations may be nil.
	Revocations Revocations
	// Diagnostics may be nil.
	Diagnostics Diagnostics
	// Undecided lists the metadata changes in this node's log that it does not know to be
	// committed. May be nil.
	Undecided func() []string
	// Directories tracks the nodes that are waiting to rejoin with a new data directory. It may be nil.
	Directories *controller.Directories
	Elections
	// Listeners has the config of each listener, by the name that the server passes to Connect. A listener without an
	// entry gets the zero request.ListenerConfig.
	Listeners map[string]request.ListenerConfig

	// RackAware lets a consumer that names its rack read from a replica in that rack.
	RackAware bool
	// AutoCreateTopics lets Metadata create topics that are named and do not exist.
	AutoCreateTopics bool

	// AutoCreateWait bounds how long Metadata waits for a new topic's leaders; default 2 s.
	AutoCreateWait time.Duration
	// ProduceTimeout bounds every Produce request, even if the client allows more time; default 60 s.
	ProduceTimeout time.Duration
	// RequestTimeout bounds other requests that have no timeout of their own; default 30 s.
	RequestTimeout time.Duration
	// MaxFetchWait bounds a long poll; default 5 min.
	MaxFetchWait time.Duration

	// MaxFetchBytes bounds one Fetch response, even if the client asks for more; default 64 MiB.
	MaxFetchBytes int
	// FetchHeldBytes bounds the records of Fetch and ShareFetch responses that can't stay in a file until they are sent
	// (capacity.RecordMemory); default 256 MiB.
	FetchHeldBytes int
	// DecodedBytes bounds the memory of large requests from when they are decoded until they are
	// answered. At this limit large requests wait, and their connections are closed if that takes
	// too long. Default 64 MiB.
	DecodedBytes int
	// AnswerBytes bounds the memory of large answers other than Fetch responses until they are
	// sent, in the same way. A quarter is for the requests of other nodes. Default 64 MiB.
	AnswerBytes int
	// MaxAnswerBytes bounds one such answer together with the data that it is built from. Default
	// 256 MiB, and eight times AnswerBytes at most.
	MaxAnswerBytes int
	// FetchSessions bounds the number of fetch sessions (KIP-227); default 2000.
	// FetchSessionPartitions bounds the number of partitions in all sessions together; default
	// 500,000.
	FetchSessions, FetchSessionPartitions int
	// ShareSessions bounds the number of share sessions while group.share.max.share.sessions is not set; default 2000.
	ShareSessions int
	// PeerCalls is request.Config.PeerCalls. It may be nil.
	PeerCalls func() int

	// Confirm returns nil once this node's metadata includes every change committed before the call. If
	// Confirm is nil, the metadata is always considered current.
	Confirm func(ctx context.Context) error
	// Schemas is needed for topics with schema validation.
	Schemas produce.Schemas
	// Remote is nil on a node without remote replication.
	Remote produce.Remote

	// PermissionAge is the maximum age of the metadata used for authorization; default 30 s.
	PermissionAge time.Duration
	// LeaderChangeAge is how long after a leader change this node forwards misdirected requests,
	// before it tells clients the new leader; default 5 s.
	LeaderChangeAge time.Duration
	// LeaderWait is how long produced batches wait for the next leader of their partition; default 3 s.
	LeaderWait time.Duration
	// ProduceBytes bounds the bytes of batches that this node forwards to one partition,
	// ForwardBytes those that it forwards to one node. At these limits the connections of clients are
	// not read. Defaults 16 and 48 MiB.
	ProduceBytes, ForwardBytes int
}

func setDefaults(cfg *Config) {
	if cfg.Clock == nil {
		cfg.Clock = clock.System{}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Audit == nil {
		cfg.Audit = auth.NewAudit(cfg.Logger, cfg.Clock)
	}

	defaults.Set(&cfg.AutoCreateWait, 2*time.Second)
	defaults.Set(&cfg.ProduceTimeout, time.Minute)
	defaults.Set(&cfg.RequestTimeout, 30*time.Second)
	defaults.Set(&cfg.MaxFetchWait, 5*time.Minute)
	defaults.Set(&cfg.MaxFetchBytes, 64<<20)
	defaults.Set(&cfg.FetchHeldBytes, 256<<20)
	defaults.Set(&cfg.DecodedBytes, 64<<20)
	defaults.Set(&cfg.AnswerBytes, 64<<20)
	defaults.Set(&cfg.MaxAnswerBytes, min(256<<20, 8*cfg.AnswerBytes))
	defaults.Set(&cfg.PermissionAge, 30*time.Second)
	defaults.Set(&cfg.FetchSessions, 2000)
	defaults.Set(&cfg.ShareSessions, 2000)
	defaults.Set(&cfg.FetchSessionPartitions, 500_000)
	defaults.Set(&cfg.LeaderChangeAge, 5*time.Second)
	defaults.Set(&cfg.LeaderWait, 3*time.Second)
	defaults.Set(&cfg.ProduceBytes, 16<<20)
	defaults.Set(&cfg.ForwardBytes, 48<<20)
}
