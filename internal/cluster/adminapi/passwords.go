package adminapi

import (
	"time"

	"github.com/chronik-go/chronik/internal/auth"
)

// PasswordQuery asks whether a given password is a user's current password. An empty query only asks for the salts,
// which every user may do for itself.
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
	// Matches is also true for the old password of a running rotation.
	Matches bool `json:"matches"`
}

// PasswordCommand changes a user's password for all mechanisms at once, as auth.PasswordChange describes.
type PasswordCommand struct {
	User        string              `json:"user"`
	Action      auth.PasswordAction `json:"action"`
	Credentials []Credential        `json:"credentials,omitempty"`
	Until       time.Time           `json:"until,omitzero"`
	// ClientKey proves the present password, for the user's strongest mechanism. With it a user may replace its own
	// password without any permission.
	ClientKey []byte `json:"client_key,omitempty"`
}

// Credential checks a new password, and is not enough to authenticate.
type Credential struct {
	Mechanism  auth.Mechanism `json:"mechanism"`
	Salt       []byte         `json:"salt"`
	Iterations int            `json:"iterations"`
	StoredKey  []byte         `json:"stored_key"`
	ServerKey  []byte         `json:"server_key"`
}

// PasswordResult is the response to a PasswordCommand.
type PasswordResult struct {
	// Code is Kafka's error code, and Error its message. Both are zero values after a success.
	Code  int16  `json:"code,omitempty"`
	Error string `json:"error,omitempty"`
	// SuperOnly says that only a super user may make the change.
	SuperOnly bool `json:"super_only,omitempty"`
}

// Rotation says that a user's old password is still valid.
type Rotation struct {
	// Until is when it ends, or zero if only a command ends it.
	Until time.Time `json:"until,omitzero"`
}
