package node

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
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
		Keytab: flags.Keytab, Service: l.BrokerValue(config.KerberosService), Rules: rules, Realm: realm, Logger: n.log,
	})
	if err != nil {
		return fmt.Errorf("--kerberos-keytab: %w", err)
	}
	return nil
}

// logKerberos says which tickets the node accepts, because the realm may come from a file that the operator has not named.
func (n *Node) logKerberos() error {
	if n.kerberos != nil {
		n.log.Info("the Kerberos keytab is loaded", "principals", n.kerberos.Principals(), "default_realm", n.kerberos.Realm())
	}
	return nil
}
