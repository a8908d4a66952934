package config

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// unserved is a listener that is configured but not opened. The node does not open it automatically,
// because an upgrade must not expose a new port.
type unserved struct {
	text string // as an element of --kafka-addr
	note string // names the listener as it was given, and says why it is not served
}

// unusedListeners returns a line for each listener, or part of one, that is not used as given.
func unusedListeners(n *Node) (lines []string) {
	served, errs := n.listeners()
	if len(errs) > 0 {
		return nil // Validate reports them
	}
	advertises := false
	for _, text := range SplitList(n.kafkaAddr()) {
		l, _ := parseListener(text)
		advertises = advertises || l.Host == ""
		if n.ProxyMode && strings.Contains(text, "mode=direct") {
			lines = append(lines, fmt.Sprintf("mode=direct of the listener %s is not used: --one-address applies to all listeners", l))
		}
	}
	if n.AdvertisedKafkaAddr != "" && !advertises {
		lines = append(lines, "--advertised-kafka-addr is not used: every listener has the option advertised")
	}
	all := listenerList{texts: SplitList(n.kafkaAddr()), listeners: served}
	if strings.HasSuffix(n.origins["advertised-kafka-addr"], "listeners") { // --kafka-addr overrides advertised.listeners too.
		all.texts[0] = withOption(all.texts[0], "advertised", n.AdvertisedKafkaAddr)
	}
	var missing []string
	for _, u := range n.unserved {
		if whyNot := all.add(n.withProtocol(u.text)); whyNot != "" {
			lines = append(lines, u.note+"; "+whyNot)
		} else {
			missing = append(missing, u.note)
		}
	}
	for _, note := range missing {
		lines = append(lines, fmt.Sprintf("%s; to serve it too, start the node with --kafka-addr '%s'", note, strings.Join(all.texts, ",")))
	}
	return lines
}

// listenerList builds a value of --kafka-addr. It has the text of each of its listeners.
type listenerList struct {
	texts     []string
	listeners []Listener
}

// add adds a listener, with the options that it needs beside the others. The other listeners keep their names, so that
// the nodes of a cluster can be changed one after the other. If nothing can or needs to be added, add returns the
// reason.
func (all *listenerList) add(text string) (whyNot string) {
	l, err := parseListener(text)
	if err != nil {
		return err.Error()
	}
	host, port, _ := splitAddr(l.Addr)
	for i, other := range all.listeners {
		switch otherHost, _, _ := splitAddr(other.Addr); {
		case !samePort(l.Addr, other.Addr):
			continue
		case host == otherHost:
			return "two listeners need two ports"
		case wildcard(otherHost), otherHost == "localhost" && !wildcard(host):
			return other.Addr + " serves that address too, with IPv4 and IPv6"
		}
		// The new address includes the other one, and takes its place.
		wider := strings.Replace(all.texts[i], other.Addr, l.Addr, 1)
		all.texts[i] = withOption(wider, "advertised", net.JoinHostPort(other.Host, strconv.Itoa(int(other.Port))))
		all.listeners[i].Addr = l.Addr
		return ""
	}
	taken := func(o Listener) bool { return o.Name == l.Name }
	for i, name := 2, l.Name; slices.ContainsFunc(all.listeners, taken); i++ {
		l.Name = name + strconv.Itoa(i)
		text = withOption(text, "name", l.Name)
	}
	if l.Host == "" {
		if l.Host, l.Port = host, int32(port); wildcard(host) {
			l.Host = all.listeners[0].Host
			text = withOption(text, "advertised", net.JoinHostPort(l.Host, strconv.Itoa(port)))
		}
	}
	all.texts, all.listeners = append(all.texts, text), append(all.listeners, l)
	return ""
}

// withOption sets an option in an element of --kafka-addr.
func withOption(text, name, value string) string {
	addr, query, _ := strings.Cut(text, "?")
	options := slices.DeleteFunc(strings.Split(query, "&"), func(o string) bool { return o == "" || strings.HasPrefix(o, name+"=") })
	value = strings.ReplaceAll(value, "%", url.QueryEscape("%")) // before the zone of an IPv6 address
	return addr + "?" + strings.Join(append(options, name+"="+value), "&")
}

// furtherListeners records as unserved Kafka's listeners after the first one, and the advertised listeners without a
// listener. told is the advertised address of the first listener.
func furtherListeners(n *Node, listeners, advertised []listener, told listener) {
	used := []listener{told}
	for _, l := range listeners[min(1, len(listeners)):] {
		text := withOption(l.scheme+l.addr(), "name", l.name)
		if i := slices.IndexFunc(advertised, func(a listener) bool { return a.name == l.name }); i >= 0 {
			if used = append(used, advertised[i]); !wildcard(advertised[i].host) {
				text = withOption(text, "advertised", advertised[i].addr())
			}
		}
		n.unserved = append(n.unserved, unserved{text, fmt.Sprintf("listeners: %s is not used, because only the first of Kafka's listeners is served", l)})
	}
	for _, a := range advertised {
		if !slices.Contains(used, a) {
			text := withOption(a.scheme+":"+a.port, "name", a.name)
			if !wildcard(a.host) {
				text = withOption(text, "advertised", a.addr())
			}
			n.unserved = append(n.unserved, unserved{text, fmt.Sprintf("advertised.listeners: %s is not used, because no listener has that name", a)})
		}
	}
}

// overriddenListeners notes the addresses in Kafka's configs that --kafka-addr does not have.
func overriddenListeners(n *Node, listeners, advertised []listener) {
	served := n.Listeners()
	for _, l := range listeners {
		if !slices.ContainsFunc(served, func(s Listener) bool { return s.Addr == l.addr() }) {
			n.note("listeners: %s is not used: --kafka-addr %s overrides it", l, n.KafkaAddr)
		}
	}
	for _, a := range advertised {
		if !slices.ContainsFunc(served, func(s Listener) bool { return s.Host == a.host && fmt.Sprint(s.Port) == a.port }) {
			n.note("advertised.listeners: %s is not used, because --kafka-addr is set: give the address with "+
				"--advertised-kafka-addr, or with the listener's option advertised", a)
		}
	}
}
