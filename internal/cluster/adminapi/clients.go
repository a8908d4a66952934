package adminapi

// MaxClients bounds the rows in a ClientList.
const MaxClients = 5000

// Several stands for the user, address or part of a client id in which the clients of one row differ.
const Several = "*"

// ClientQuery asks for the clients of the last minute. Any node accepts it, and asks the other nodes.
type ClientQuery struct {
	// User, ClientID, Address and Topic select the clients with exactly that value, unless they are empty.
	User     string `json:"user,omitempty"`
	ClientID string `json:"client_id,omitempty"`
	Address  string `json:"address,omitempty"`
	Topic    string `json:"topic,omitempty"`
	// Find selects the clients whose user, id, address or library contains it, ignoring case.
	Find string `json:"find,omitempty"`
	// By is empty, or one of ClientGroupings. The rows that have the same value there are added up.
	By string `json:"by,omitempty"`
	// Sort is a key of ClientOrders. The default is "requests".
	Sort string `json:"sort,omitempty"`
	// Limit bounds the rows. The default is MaxClients.
	Limit int `json:"limit,omitempty"`
	// Mistakes asks for only the applications with a Client.Mistake. It overrides By and Sort.
	Mistakes bool `json:"mistakes,omitempty"`
	// Local asks for only the responding node's share of the result.
	Local bool `json:"local,omitempty"`
}

// Rows returns the effective Limit.
func (q ClientQuery) Rows() int {
	if q.Limit <= 0 {
		return MaxClients
	}
	return min(q.Limit, MaxClients)
}

// ClientGroupings has the values of ClientQuery.By.
var ClientGroupings = []string{"user", "client-id", "address", "library"}

// ClientOrders has the values that clients can be sorted by, the largest first.
var ClientOrders = map[string]func(*Client) int64{
	"requests":        func(c *Client) int64 { return c.Requests },
	"connections":     func(c *Client) int64 { return c.Connections },
	"new-connections": func(c *Client) int64 { return c.NewConnections },
	"in":              func(c *Client) int64 { return c.BytesIn },
	"out":             func(c *Client) int64 { return c.BytesOut },
	"disk":            func(c *Client) int64 { return c.DiskBytes },
	"errors":          func(c *Client) int64 { return c.Errors },
	"throttle":        func(c *Client) int64 { return c.ThrottleMs },
}

// ClientList is the response to a ClientQuery.
type ClientList struct {
	// Seconds is the length of the period that the counts cover, which ends now.
	Seconds float64  `json:"seconds"`
	Clients []Client `json:"clients"`
	// Truncated says that further clients match.
	Truncated bool `json:"truncated"`
	// OwnOnly says that other users' clients are hidden, because the caller may not describe the cluster.
	OwnOnly bool `json:"own_only"`
	// SilentNodes have not responded.
	SilentNodes []int32 `json:"silent_nodes,omitempty"`
}

// ClientName identifies a client. The client chooses ClientID and Library, so they must be escaped for display.
type ClientName struct {
	// User is empty for connections that have ended before they authenticated.
	User     string `json:"user"`
	ClientID string `json:"client_id"`
	Address  string `json:"address"`
	// Library has the form NAME/VERSION (KIP-511). It is empty if the client has not named one.
	Library string `json:"library"`
}

// ClientCounts is what a client has done during a period.
type ClientCounts struct {
	NewConnections int64 `json:"new_connections"`
	Requests       int64 `json:"requests"`
	// BytesIn and BytesOut are the sizes of the requests and of the responses.
	BytesIn  int64 `json:"bytes_in"`
	BytesOut int64 `json:"bytes_out"`
	// DiskBytes is what the client's fetches have made the kernel read from a disk, read-ahead included.
	DiskBytes int64 `json:"disk_read_bytes"`
	// Errors counts the requests with at least one error, and Error names a recent one.
	Errors int64  `json:"errors"`
	Error  string `json:"recent_error,omitempty"`
	// ThrottleMs adds up the delays that quotas have imposed on all the client's connections.
	ThrottleMs int64 `json:"throttle_ms"`
	// API names the API of a recent request.
	API string `json:"recent_api,omitempty"`
}

// Client is a row of a ClientList.
type Client struct {
	ClientName
	// Connections counts the connections that are open now.
	Connections int64 `json:"connections"`
	ClientCounts
	// Topics has the main topics that the caller may describe, the busiest first.
	Topics []ClientTopic `json:"topics"`
	// Mistake is set for ClientQuery.Mistakes. With ClientQuery.Local, Signs has the evidence instead.
	Mistake *Mistake                     `json:"mistake,omitempty"`
	Signs   [ClientIntervals]ClientSigns `json:"signs,omitzero"`
}

// ClientTopic has the bytes of the record batches that a client has sent to a topic and fetched from it.
type ClientTopic struct {
	Topic    string `json:"topic"`
	Produced int64  `json:"produced_bytes"`
	Fetched  int64  `json:"fetched_bytes"`
}

// ClientIntervals is the number of intervals that a minute is counted in. The newest has the index 0.
const ClientIntervals = 4

// ClientSigns counts the events of one interval by which mistakes are recognized.
type ClientSigns struct {
	// Connections counts the new connections that have made a request.
	Connections int32 `json:"connections,omitempty"`
	// Producers counts the starts of idempotent producers, and TransactionalProducers those of transactional ones.
	Producers              int32 `json:"producers,omitempty"`
	TransactionalProducers int32 `json:"transactional_producers,omitempty"`
	// Groups and TransactionalIDs count the names that the node has not seen recently.
	Groups           int32 `json:"groups,omitempty"`
	TransactionalIDs int32 `json:"transactional_ids,omitempty"`
	// Overhead counts the requests that have not moved, acknowledged or committed any records.
	Overhead int32 `json:"overhead,omitempty"`
}

// MistakeKind is a well-known way in which applications overload a cluster.
type MistakeKind string

// The kinds of mistakes. Churn means that the application keeps creating what it should reuse.
const (
	ConnectionChurn      MistakeKind = "connections"
	ProducerChurn        MistakeKind = "producers"
	GroupChurn           MistakeKind = "groups"
	TransactionalIDChurn MistakeKind = "transactional_ids"
	RequestFlood         MistakeKind = "requests"
)

// Mistake is a mistake with its sustained rate.
type Mistake struct {
	Kind      MistakeKind `json:"kind"`
	PerSecond float64     `json:"per_second"`
}
