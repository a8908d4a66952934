package diagnose

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// Audit is the result of a security audit: the settings that allow unauthorized access, and how to fix them.
type Audit struct {
	Cluster  string    `json:"cluster"`
	Findings []Finding `json:"findings"`
	// SuperUsers are those of all nodes.
	SuperUsers []auth.Principal `json:"super_users"`
}

// Secure reports whether the cluster is secured, meaning that the audit found no fault. A node or ACLs that it could not
// examine count as one.
func (a *Audit) Secure() bool {
	return !slices.ContainsFunc(a.Findings, func(f Finding) bool { return f.Bad })
}

// Bad adds a fault and its suggested action.
func (a *Audit) Bad(do, what string, args ...any) {
	a.Findings = append(a.Findings, Finding{Bad: true, What: fmt.Sprintf(what, args...), Do: do})
}

// Note adds a remark.
func (a *Audit) Note(do, what string, args ...any) {
	a.Findings = append(a.Findings, Finding{What: fmt.Sprintf(what, args...), Do: do})
}

// RunAudit checks the access to the ports of all nodes, and whether and for which users ACLs apply.
func RunAudit(ctx context.Context, s *client.Cluster) (*Audit, error) {
	o := &Overview{}
	if err := ListNodes(ctx, s, o); err != nil {
		return nil, err
	}
	expiries := &checker{found: []Finding{}}
	o.checkExpiries(expiries)
	a := &Audit{Findings: expiries.found}
	super := map[auth.Principal]bool{}
	modes := map[string][]int32{}
	nodes := map[int32]map[string]string{}
	for _, n := range o.nodes {
		if !n.Healthy() {
			a.Bad("Run the command again when it is back.", "node %d can't be reached, and was not audited", n.ID)
			continue
		}
		configs, err := s.SecurityConfigs(ctx, n.ID)
		if rejected, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			a.Bad("Renew its certificate, and run the command again.", "node %d was not audited: %v", n.ID, rejected)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("the configs of node %d: %w", n.ID, err)
		}
		nodes[n.ID] = configs
		ports := config.ParsePorts(configs[config.NodePorts])
		if len(ports) == 0 {
			a.Bad("Only nodes of Chronik can be audited.", "node %d does not report its ports' access settings", n.ID)
		}
		for _, p := range ports {
			a.port(n.ID, p)
		}
		for _, name := range slices.Sorted(maps.Keys(configs)) {
			if config.HasPlaceholder(configs[name]) {
				a.Note("Check the value on that node.", "node %d has a placeholder in %s, so its value was not audited", n.ID, name)
			}
		}
		mode := client.AuthorizerMode(configs)
		modes[mode] = append(modes[mode], n.ID)
		if !config.HasPlaceholder(configs[config.SuperUsers]) {
			maps.Copy(super, auth.ParseSuperUsers(configs[config.SuperUsers]))
		}
		if strings.EqualFold(configs[config.AllowWithoutACL], "true") {
			a.Note("Set allow.everyone.if.no.acl.found to false once each topic has the ACLs that it needs.",
				"on node %d every client may use the topics and groups that no ACL covers", n.ID)
		}
	}
	a.Cluster = o.cluster
	a.SuperUsers = slices.Sorted(maps.Keys(super))
	a.permissions(modes)
	if err := a.identities(ctx, s, nodes); err != nil {
		return nil, err
	}
	if err := a.revocations(ctx, s, slices.Sorted(maps.Keys(nodes))); err != nil {
		return nil, err
	}
	if err := a.deadLetters(ctx, s); err != nil {
		return nil, err
	}
	return a, nil
}

// port audits access to one of a node's ports.
func (a *Audit) port(node int32, p config.Port) {
	what := fmt.Sprintf("node %d: any program that reaches %s", node, p.Addr)
	const login = "Use a listener with authentication and TLS: sasl_ssl:// or ssl:// before the address in " +
		"--kafka-addr. docs/security.md has the steps."
	if p.TrustsLocal() {
		a.Note("Start the node with --trust-local=false.",
			"node %d: %s (--admin-addr) trusts programs on the node's machine, and so the clients of a proxy there", node, p.Addr)
	}
	switch {
	case p.Name == config.PeerPort && p.Who == config.ForEveryone:
		a.Bad("Start every node with --certs-dir, and without --peer-tls=optional.",
			"%s (--raft-addr) can join the cluster as a node, and read everything", what)
	case p.Name == config.PeerPort:
	case p.Name == config.AdminPort && p.Who == config.ForEveryone && !p.Local():
		a.Bad("Start the node with --metrics-access users, and with --certs-dir.", "%s (--admin-addr) can read metrics, which name topics and groups", what)
	case p.Name == config.ConsolePort && p.Who == config.ForEveryone && !p.Local():
		a.Bad("Start the node with --console-access users, and with --certs-dir.", "%s (--admin-addr) can use the console without authentication", what)
	case p.Name == config.RegistryPort && p.Who == config.ForEveryone && !p.Local():
		a.Bad("Start the node with --schema-registry-access users, and with --certs-dir.",
			"%s (--schema-registry-addr) can use the schema registry without authentication", what)
	case p.Name == config.HTTPPort && p.Who == config.ForEveryone && !p.Local():
		a.Bad("Start the node with --http-access users, and with --certs-dir.", "%s (--http-addr) can write and read records without authentication", what)
	case p.Name == config.AdminPort, p.Name == config.ConsolePort, p.Name == config.RegistryPort, p.Name == config.HTTPPort:
	case p.Local() && (p.Who == config.ForEveryone || !p.TLS):
		a.Note("", "node %d: programs on its own machine can use the listener %s at %s without a certificate", node, p.Name, p.Addr)
	case p.Who == config.ForEveryone:
		a.Bad(login, "%s can use the listener %s without authentication", what, p.Name)
	case !p.TLS:
		a.Bad(login, "node %d: connections to %s (listener %s) are not encrypted", node, p.Addr, p.Name)
	}
}

// permissions audits the authorization mode, and lists the super users. modes has the nodes for each mode.
func (a *Audit) permissions(modes map[string][]int32) {
	if nodes := modes[config.AuthorizerOff]; len(nodes) > 0 {
		a.Bad("Write ACLs, and enforce them: docs/permissions.md has the steps.", "ACLs are off: every client that may connect may do everything")
	}
	if nodes := modes[config.AuthorizerTrial]; len(nodes) > 0 {
		a.Bad("chronik acl mode enforce", "ACLs are in trial mode: denials are only logged")
	}
	for _, who := range a.SuperUsers {
		if who == auth.Anonymous {
			a.Bad("Remove it from super.users.", "every unauthenticated client is a super user (%s)", who)
			continue
		}
		a.Note("", "%s is a super user, and may do everything", who)
	}
}

// Certificates audits the expiry times of listener certificates, which are keyed by node address.
func (a *Audit) Certificates(ends map[string]time.Time, now time.Time) {
	const renew = "Renew it: chronik cert node ID HOST, and copy the files. The node needs no restart. " +
		"If it is the CA that expires, rotate that first."
	for _, addr := range slices.Sorted(maps.Keys(ends)) {
		switch left := ends[addr].Sub(now); {
		case left < 14*24*time.Hour:
			a.Bad(renew, "the certificate at %s expires on %s", addr, ends[addr].UTC().Format(time.DateOnly))
		case left < 60*24*time.Hour:
			a.Note(renew, "the certificate at %s expires on %s", addr, ends[addr].UTC().Format(time.DateOnly))
		}
	}
}

// deadLetters reports the groups whose dead-letter writes are not subject to ACLs.
func (a *Audit) deadLetters(ctx context.Context, s *client.Cluster) error {
	status, err := s.DeadLetterStatus(ctx, adminapi.DeadLetterQuery{Unchecked: true})
	if errors.Is(err, client.ErrNoDeadLetterStatus) {
		return nil // Kafka does not report them.
	}
	if err != nil {
		return fmt.Errorf("the groups with dead letters: %w", err)
	}
	for _, group := range slices.Sorted(maps.Keys(status.Unchecked)) {
		topic := status.Unchecked[group]
		again := fmt.Sprintf("chronik config alter %s --set %s", client.Quoted("group:"+group), client.Quoted(config.DeadLetterTopic+"="+topic))
		a.Note("If they belong there, run this as a user who may read the jobs and write to the dead-letter topic: "+again,
			"no ACL applies to the dead letters that group %q sends to %q, because an earlier release has stored that config", group, topic)
	}
	return nil
}
