package node

import (
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// readKeytab creates the acceptor of Kerberos tickets, if the node has a keytab.
func (n *Node) readKeytab() error {
	flags := n.cfg.Kerberos
	if flags.Keytab == "" {
		return nil
	}

	l := config.Layers{Static: n.cfg.Static()}
	rules, err := kerberos.ParseRules(config.SplitList(l.BrokerValue(config.KerberosRules)))
	if err != nil {
		return fmt.Errorf("%s: %w", config.KerberosRules, err)
	}

	realm := flags.Realm
	if realm == "" {
		realm, err = kerberos.DefaultRealm("")
		if err != nil {
			return fmt.Errorf("the default Kerberos realm is unknown: %w: name it with --kerberos-realm", err)
		}
	}

	n.kerberos, err = kerberos.NewAcceptor(kerberos.AcceptorConfig{
		Keytab: flags.Keytab, Service: l.BrokerValue(config.KerberosService), Hosts: saslHosts(n.cfg),
		Rules: rules, Realm: realm, Logger: n.log,
	})
	if err != nil {
		return fmt.Errorf("--kerberos-keytab: %w", err)
	}
	return nil
}

// saslHosts returns the distinct hosts that the node's SASL listeners advertise.
func saslHosts(cfg *config.Node) (hosts []string) {
	for _, l := range cfg.Listeners() {
		if l.Protocol.SASL() && !slices.Contains(hosts, l.Host) {
			hosts = append(hosts, l.Host)
		}
	}
	return hosts
}

// keytabNotes reports the advertised hosts that the keytab lacks. That is no fault, because such a node may work: the
// host may be a second name of the account, or clients may resolve it to a name in the keytab.
func keytabNotes(acceptor *kerberos.Acceptor) (notes []adminapi.Note) {
	if acceptor == nil {
		return nil
	}

	for _, host := range acceptor.MissingHosts() {
		text := fmt.Sprintf("the keytab has no principal for the advertised host %q, so Kerberos logins may fail", host)
		notes = append(notes, adminapi.Note{
			Severity: adminapi.SeverityNote,
			Text:     text,
			Advice: "Add that principal to --kerberos-keytab, or advertise a host that klist -k lists. " +
				"The node reads the keytab again at the next Kerberos login.",
		})
	}
	return notes
}

// logKerberos says which tickets the node accepts, because the realm may come from a file that the operator has not named.
func (n *Node) logKerberos() error {
	if n.kerberos != nil {
		n.log.Info("the Kerberos keytab is loaded", "principals", n.kerberos.Principals(), "default_realm", n.kerberos.Realm())
	}
	for _, note := range keytabNotes(n.kerberos) {
		n.log.Warn(note.Text, "advice", note.Advice)
	}
	return nil
}
