package config

// This file has the properties of a Def that other packages act on, and the queries for them.

// Mirroring says when a cluster link copies a topic config from its source.
type Mirroring int8

const (
	// NotMirrored configs are not copied, except for Guards, which a link copies together with the schemas.
	NotMirrored Mirroring = iota
	// Mirrored configs are copied in each pass, and can't be changed on a read-only mirror.
	Mirrored
	// MirroredIfTrue configs give a topic a role. They are copied in each pass, but only if they are true, because
	// this cluster may give the role to a mirror whose source lacks it.
	MirroredIfTrue
	// MirroredIfTiered configs are copied only to a new mirror of a tiered topic, because each cluster has its own disks.
	MirroredIfTiered
)

// Agreement says whether a broker config may differ between nodes.
type Agreement int8

const (
	// MayDiffer configs are not compared, unless SharedConfigs includes their whole family.
	MayDiffer Agreement = iota
	// ShouldAgree configs change behaviour with the node that serves a request. A difference is a note in the status.
	ShouldAgree
	// MustAgree configs decide a client's access. A difference is a fault in the status.
	MustAgree
	// DescribesNode configs identify an individual node, so they are expected to differ.
	DescribesNode
)

// Names returns the names of the matching configs in the order of their definitions, which messages and requests keep.
func (t *Table) Names(matches func(*Def) bool) []string {
	var names []string
	for _, d := range t.declared {
		if matches(d) {
			names = append(names, d.Name)
		}
	}
	return names
}

// WithMirroring returns the topic configs that a link copies in the given way.
func WithMirroring(m Mirroring) []string {
	return Topics.Names(func(d *Def) bool { return d.Mirroring == m })
}

// WithAgreement returns the broker configs with the given Agreement.
func WithAgreement(a Agreement) []string {
	return Brokers.Names(func(d *Def) bool { return d.Agreement == a })
}

// AuthorizationConfigs returns the broker configs with Def.Authorization.
func AuthorizationConfigs() []string {
	return Brokers.Names(func(d *Def) bool { return d.Authorization })
}

// namesOf returns the names of defs.
func namesOf(defs []*Def) []string {
	names := make([]string, len(defs))
	for i, d := range defs {
		names[i] = d.Name
	}
	return names
}
