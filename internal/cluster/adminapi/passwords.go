package adminapi

// PasswordQuery asks whether a user has a password. An empty one only asks for the salts.
type PasswordQuery struct {
	// StoredKeys has the password's StoredKey (RFC 5802) by Kafka's number of the mechanism. Such a key is not
	// enough to authenticate.
	StoredKeys map[int8][]byte `json:"stored_keys,omitempty"`
}

// PasswordStatus describes one credential of a user. Every SCRAM exchange reveals its salt too.
type PasswordStatus struct {
	Mechanism  int8   `json:"mechanism"`
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	Matches    bool   `json:"matches"`
}
