package kerberos

import (
	"errors"
	"fmt"
)

// cause is a usual reason for a failed authentication, with its remedy. It is fixed text, so any client may see it.
type cause string

const (
	wrongService cause = "wrong service name: the ticket is for a principal that this node has no key of; " +
		"check sasl.kerberos.service.name, and the host name that the client connects to"
	oldKeytab cause = "the node's keytab does not match the KDC, probably because it is old: export the keytab again"
	oldTicket cause = "the ticket is for a key that has been replaced: get a new ticket with kinit, or restart the client"
	notAES    cause = "only AES is accepted: enable AES for the accounts of the service and the client, and get a new ticket"
	clockSkew cause = "clock skew too great: synchronize the clocks of the client, the node and the KDC"
	expired   cause = "the ticket has expired: get a new one with kinit, and check for clock skew"
	replayed  cause = "the request is a replay"
	unmapped  cause = "sasl.kerberos.principal.to.local.rules gives the principal no user name"
)

// refusal is an error with a usual cause. Its details are for the node's log.
type refusal struct {
	cause   cause
	details string
}

func refuse(why cause, format string, args ...any) error {
	return &refusal{cause: why, details: fmt.Sprintf(format, args...)}
}

func (r *refusal) Error() string { return fmt.Sprintf("%s (%s)", r.cause, r.details) }

// Cause returns what a client may be told about an error of Exchange.Step, or "".
func Cause(err error) string {
	if r, ok := errors.AsType[*refusal](err); ok {
		return string(r.cause)
	}
	return ""
}
