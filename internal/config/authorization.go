package config

import "slices"

// Authenticates reports whether the listener gives its clients names of their own.
func (l Listener) Authenticates() bool {
	return l.RequiresCredentials() || l.ClientAuth == ClientAuthRequested
}

// RequiresCredentials reports whether the listener admits no anonymous client.
func (l Listener) RequiresCredentials() bool {
	return l.Protocol.SASL() || l.ClientAuth == ClientAuthRequired
}

// ExpectsACLs reports whether the node authenticates clients, and has not been told whether ACLs apply to them.
func (n *Node) ExpectsACLs() bool {
	_, hasClass := n.Kafka[AuthorizerClass]
	if hasClass || n.Kafka[AuthorizerMode] != "" {
		return false
	}
	return slices.ContainsFunc(n.Listeners(), Listener.Authenticates)
}

// NamesAdministrator reports whether the node's own settings give the cluster a super user who can authenticate.
func (n *Node) NamesAdministrator() bool {
	takesPasswords := slices.ContainsFunc(n.Listeners(), func(l Listener) bool { return l.Protocol.SASL() })
	return n.BootstrapUserFile != "" && takesPasswords || n.BootstrapUserCert != "" || n.Kafka[SuperUsers] != ""
}
