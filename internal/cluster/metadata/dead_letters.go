package metadata

import (
	"encoding/json"

	"github.com/chronik-go/chronik/internal/auth"
)

// Director is the user who configured a group's dead-letter topic. Each dead-letter write is authorized against
// that user's current ACLs.
type Director struct {
	Principal auth.Principal `json:"principal"`
	// Groups are those of the user's token. A Director outlives the token, so only their denials apply.
	Groups []auth.Principal `json:"groups,omitempty"`
	// Host is the IP address that the user came from, for ACLs that name one.
	Host string `json:"host"`
	// Topic is the dead-letter topic. The Director is valid only for this topic, because a controller of release
	// 0.4.0 may have changed the group's topic without updating the Director.
	Topic string `json:"topic"`
	// Copier is the zero value unless dead-letter records include a copy of the original. It stays when another
	// user sets the topic.
	Copier Copier `json:"copier,omitzero"`
}

// Copier is the user who enabled copying the original records into a group's dead-letter records. That user also
// needs Read on the source topics, or a later Director could expose the records to that user unknowingly.
type Copier struct {
	Principal auth.Principal   `json:"principal"`
	Groups    []auth.Principal `json:"groups,omitempty"`
	Host      string           `json:"host"`
}

// Identity returns the director as the ACLs see it.
func (d Director) Identity() auth.Identity {
	return auth.Identity{Principal: d.Principal, Groups: d.Groups, DenialsOnly: true}
}

// Identity returns the copier as the ACLs see it.
func (c Copier) Identity() auth.Identity {
	return auth.Identity{Principal: c.Principal, Groups: c.Groups, DenialsOnly: true}
}

// DirectorPrefix followed by a group id is the key under which the group's Director is stored, as JSON, in the
// cluster-wide broker configs. Clients can neither see nor change these keys.
const DirectorPrefix = "dead.letter.director/"

// Encode returns the stored form.
func (d Director) Encode() string {
	text, _ := json.Marshal(d) // encoding strings can't fail
	return string(text)
}

// StoredDirector returns a group's Director from forAll, the cluster-wide broker configs, or the zero value. Only its
// Copier is set while the group has no dead-letter topic.
func StoredDirector(forAll map[string]string, group string) Director {
	var d Director
	if json.Unmarshal([]byte(forAll[DirectorPrefix+group]), &d) != nil {
		return Director{}
	}
	return d
}

// DirectorOf returns the user who configured a group's dead-letter topic, from the cluster-wide broker configs.
// ok is false if release 0.4.0 has stored the group's config.
func DirectorOf(forAll map[string]string, group, topic string) (d Director, ok bool) {
	d = StoredDirector(forAll, group)
	if d.Principal == "" || d.Topic != topic {
		return Director{}, false
	}
	return d, true
}
