package adminapi

import "time"

// ConnectionQuery selects connections on all nodes. Any node accepts it, and asks the others.
type ConnectionQuery struct {
	// User, ClientID and Address select as in a ClientQuery. Closing connections needs at least one of them.
	User     string `json:"user,omitempty"`
	ClientID string `json:"client_id,omitempty"`
	Address  string `json:"address,omitempty"`
	// OldPassword selects the clients that have used the old password of a running rotation, also those that have left.
	OldPassword bool `json:"old_password,omitempty"`
	// Local asks only the responding node.
	Local bool `json:"local,omitempty"`
}

// Named reports whether the query names a user, a client id or an address.
func (q ConnectionQuery) Named() bool { return q.User != "" || q.ClientID != "" || q.Address != "" }

// ConnectionList is the response to a ConnectionQuery.
type ConnectionList struct {
	// Code is Kafka's error code, and Error its message. Both are zero values after a success.
	Code  int16  `json:"code,omitempty"`
	Error string `json:"error,omitempty"`

	// Clients are sorted by user, client id and address.
	Clients []ConnectedClient `json:"clients"`
	// Truncated says that further clients match. Their connections are closed too.
	Truncated bool `json:"truncated"`
	// SilentNodes have not responded.
	SilentNodes []int32 `json:"silent_nodes,omitempty"`
}

// ConnectedClient is a row of a ConnectionList. The client chooses ClientID, so that must be escaped for display.
type ConnectedClient struct {
	User     string `json:"user"`
	ClientID string `json:"client_id"`
	Address  string `json:"address"`
	// Connections counts the connections that are open, and LastSeen is the latest time at which one was.
	Connections int       `json:"connections"`
	LastSeen    time.Time `json:"last_seen"`
}
