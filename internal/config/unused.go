package config

import (
	"fmt"
	"maps"
	"slices"
)

// This file finds the settings that were given and are not used, so that the log can name them. Its
// lines show no value of a broker config that may be a secret.

// overridden notes that a setting's value was overridden by a different one. source says where the
// overridden value came from.
func overridden(n *Node, s setting, value, source string) {
	if sameValue(n, s, value) {
		return
	}
	n.guardPreset(s, value, source)

	winner := "the command line"
	if origin := n.origins[s.name]; origin != "" {
		winner = origin
	}
	n.note("--%s=%s (from %s) is not used: %s sets it to %q", s.name, value, source, winner, s.get(n))
}

// sameValue reports whether value is the one in force. It compares values, not texts: 100MiB is
// 104857600.
func sameValue(n *Node, s setting, value string) bool {
	other := Default()
	return s.set(other, value) == nil && s.get(other) == s.get(n)
}

// unusedFlags returns a line for each setting that has no effect because a setting that it needs is missing.
func unusedFlags(n *Node) (lines []string) {
	tls := n.SecuresAnything()
	for _, c := range []struct {
		flag, needs string
		has         bool
	}{
		{"metrics-access", "--admin-addr", n.AdminAddr != ""},
		{"console-access", "--admin-addr", n.AdminAddr != "" || n.ConsoleAccess == ConsoleOff},
		{"remote-memory", "--remote-url", n.Remote.URL != "" || n.Limits.RemoteMemory == Default().Limits.RemoteMemory},
		{"schema-registry-access", "--schema-registry-addr", n.Registry.Addr != ""},
		{"http-cors-origins", "--http-addr", n.HTTP.Addr != ""},
		{"http-access", "--http-addr", n.HTTP.Addr != ""},
		{"console-url", "--oidc-client-id", n.OIDC.ClientID != ""},
		{"kerberos-realm", "--kerberos-keytab", n.Kerberos.Keytab != ""},
		{"peer-tls", "--raft-addr", n.RaftAddr != "" || n.PeerTLS == PeerTLSOff},
		{"peer-names", "--certs-dir", tls},
		{"certificate-names", "--certs-dir", tls},
	} {
		if !c.has && settingNamed(c.flag).get(n) != "" {
			lines = append(lines, fmt.Sprintf("--%s is not used without %s", c.flag, c.needs))
		}
	}
	if tiered, _ := parseBool(n.Kafka[RemoteSystem]); tiered && n.Remote.URL == "" {
		lines = append(lines, RemoteSystem+" is not used without --remote-url, so no topic can be tiered")
	}
	return append(lines, n.OIDC.notes()...)
}

// unusedConfigs returns a line for each of a node's broker configs that is not used as given.
// Ineffective has those that never have an effect.
func unusedConfigs(set map[string]string) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if caveat := Brokers.Caveat(name, set[name]); caveat != "" {
			lines = append(lines, caveat)
		}
		switch name {
		case NodePorts, NodeVersion:
			lines = append(lines, name+" is not used: the node sets it by itself")
		case Drain, DrainRate:
			lines = append(lines, name+" is not used at a start: run chronik cluster drain")
		}
	}
	return append(lines, Layers{Static: set}.overridden(func(s Source) bool { return s == SourceStatic })...)
}

// OverriddenAtRunTime returns a line for each config in Static that is not used, because another
// value was set while the cluster ran.
func (l Layers) OverriddenAtRunTime() []string {
	return l.overridden(func(s Source) bool { return s < SourceStatic })
}

// overridden returns a line for each config in Static that is overridden by a value whose source
// passes the filter by.
func (l Layers) overridden(by func(Source) bool) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(l.Static)) {
		d, ok := Brokers.Lookup(name)
		if !ok || d.Inert || name == SuperUsers { // The super users of all sources are combined.
			continue
		}
		if t := defaultOf(name); t != nil {
			d = t
		}
		best := l.resolve(d, nil)[0]
		if !by(best.Source) || d.convert(best) == d.convert(Candidate{Name: name, Value: l.Static[name]}) {
			continue
		}
		line := fmt.Sprintf("%s=%s is not used: %s=%s overrides it", name, l.Static[name], best.Name, best.Value)
		if best.Source != SourceStatic {
			line += ", which was set at run time (chronik config alter can remove it)"
		}
		lines = append(lines, line)
	}
	return lines
}

// defaultOf returns the topic config whose default a broker config gives, or nil.
func defaultOf(name string) *Def {
	for _, t := range Topics.defs {
		if slices.ContainsFunc(t.Synonyms, func(s Synonym) bool { return s.Name == name }) {
			return t
		}
	}
	return nil
}
