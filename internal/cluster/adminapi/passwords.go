package adminapi

// PasswordQuery asks whether a given password is a user's current password. An empty query only asks for the salts.
type PasswordQuery struct {
	// StoredKeys maps Kafka's SCRAM mechanism number to the password's StoredKey (RFC 5802). Such a key is not enough
	// to authenticate.
	StoredKeys map[int8][]byte `json:"stored_keys,omitempty"`
}

// PasswordStatus describes one credential of a user. Every SCRAM exchange reveals its salt too.
type PasswordStatus struct {
	Mechanism  int8   `json:"mechanism"`
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	Matches    bool   `json:"matches"`
}
