package config

// This file lets a further source, the variables of Kafka's images, add to a node's settings
// (LoadWith).

// IsGiven reports whether a flag, its variable or its key in the file was given.
func (n *Node) IsGiven(flag string) bool { return n.given[flag] }

// Suggest sets a flag, unless it was given. origin names the source in messages.
func (n *Node) Suggest(flag, value, origin string) {
	if n.given[flag] {
		overridden(n, settingNamed(flag), value, origin)
		return
	}
	n.adoptAs(flag, value, origin)
}

// SuggestKafka sets a broker config. It overrides the config file, but --kafka-config and the config's own flag take
// precedence.
func (n *Node) SuggestKafka(name, value, origin string) {
	if before, ok := n.Kafka[name]; ok && !n.fromFile[name] {
		if before != value {
			n.note("%s is not used: --%s sets %s too", origin, kafkaSetting, name)
		}
		return
	}
	if n.written == nil {
		n.written = map[string]string{}
	}
	n.Kafka[name] = value
	n.fromFile[name] = true
	n.written[name] = origin

	delete(n.placeholders, name)
	if HasPlaceholder(value) {
		n.keepPlaceholder(name, value, errNotInFile)
	}
}

// IsRefusedSecurity reports whether a broker config asks for a protection that a node would not give.
func IsRefusedSecurity(name, value string) bool { return refuseSecurity(name, value) != nil }
