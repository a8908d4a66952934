package registry

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
)

// The declarations of the routes that change something.
var (
	registers      = audit.Logs(audit.SchemaRegistered)
	deletes        = audit.Logs(audit.SchemaDeleted)
	changesSetting = audit.Logs(audit.SchemaSettingChanged)
)

// AuditDeclarations returns what each route writes to the audit log, by method and path.
func AuditDeclarations() map[string]audit.Declaration {
	all := map[string]audit.Declaration{}
	for _, r := range routes {
		all[r.pattern] = r.audit
	}
	return all
}

// announced reports whether a request is logged before it is executed. Registrations are not, because they destroy
// nothing, and serializers send them at each start.
func (c *call) announced() bool {
	events := c.route.audit.Events
	return len(events) > 0 && events[0] != audit.SchemaRegistered
}

// entry returns an audit entry about the request's subject.
func (c *call) entry(event audit.Event, fields ...any) audit.Entry {
	return audit.Entry{
		Event: event, By: string(cmp.Or(c.Client.Principal, auth.Anonymous)), Host: c.Client.Host,
		Fields: append([]any{"subject", c.subject}, fields...),
	}
}

// announce logs an authorized request before it is executed.
func (r *Registry) announce(c *call) {
	if r.cfg.Audit != nil && c.announced() {
		r.cfg.Audit.Announce(c.entry(audit.Requested, "api", c.route.pattern))
	}
}

// logChange logs the outcome of a request. a and err are the results of askLeader. The client's own node calls it, so a
// forwarded request is logged once.
func (r *Registry) logChange(c *call, a *answer, err error) {
	if e, ok := auditEntry(c, a, err); ok && r.cfg.Audit != nil {
		r.cfg.Audit.Record(e)
	}
}

// auditEntry describes an outcome for logChange. ok is false if there is nothing to log.
func auditEntry(c *call, a *answer, err error) (e audit.Entry, ok bool) {
	if len(c.route.audit.Events) == 0 {
		return e, false
	}
	if err != nil {
		return c.entry(audit.Failed, "api", c.route.pattern, "error", errorCode(err)), c.announced() || c.uncertain
	}

	switch event := c.route.audit.Events[0]; event {
	case audit.SchemaRegistered:
		e = c.entry(event, registeredFields(a.Body)...)
		return e, !a.Unchanged || c.uncertain
	case audit.SchemaDeleted:
		return c.entry(event, "versions", string(a.Body), "permanent", c.flag("permanent")), true
	default:
		return c.entry(event, settingFields(c)...), true
	}
}

// errorCode returns the registry's code for an error, whose text may quote the request.
func errorCode(err error) int {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal.Code
	}
	return http.StatusInternalServerError
}

// registeredFields returns the id and the version in the response to a registration, if there is one.
func registeredFields(body []byte) []any {
	var stored struct{ ID, Version int32 }
	if err := json.Unmarshal(body, &stored); err != nil {
		return nil
	}
	return []any{"id", stored.ID, "version", stored.Version}
}

// settingFields describes the change of a config or a mode. It has only the values that are stored, because the rest
// of the body is arbitrary text.
func settingFields(c *call) []any {
	name := "config"
	if c.route.needs == auth.Alter {
		name = "mode"
	}
	fields := []any{"setting", name}
	if c.Method == "DELETE" {
		return append(fields, "deleted", true)
	}

	// The leader rejects a request for which these functions fail.
	if name == "mode" {
		mode, _ := c.requestedMode()
		return append(fields, "mode", mode)
	}
	update, _ := c.requestedConfig()
	for _, field := range slices.Sorted(maps.Keys(update.fields)) {
		fields = append(fields, field, update.fields[field])
	}
	return fields
}
