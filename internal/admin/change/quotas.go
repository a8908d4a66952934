package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// NoQuota is the typed value that removes a quota.
const NoQuota = "none"

// SetQuotas sets and removes quotas of one entity.
type SetQuotas struct {
	Who client.Entity
	// Values are keyed by Kafka's names. Nil removes a quota.
	Values map[string]*float64
	// Notes explain the typed units that are easily confused.
	Notes []string `json:"-"`
}

// ParseSetQuotas parses settings of the form NAME=VALUE.
func ParseSetQuotas(who client.Entity, settings ...string) (SetQuotas, error) {
	q := SetQuotas{Who: who, Values: map[string]*float64{}}
	for _, setting := range settings {
		if err := q.Add(setting); err != nil {
			return q, err
		}
	}
	return q, nil
}

// Add parses one more setting.
func (q *SetQuotas) Add(setting string) error {
	name, text, hasValue := strings.Cut(setting, "=")
	at := slices.IndexFunc(client.QuotaKinds, func(k client.QuotaKind) bool { return name == k.Name || name == k.Key })
	if !hasValue || at < 0 {
		names := distinct(client.QuotaKinds, func(k client.QuotaKind) string { return k.Name })
		return fmt.Errorf("%q is not a quota: write NAME=VALUE, where NAME is one of %s",
			setting, strings.Join(names, ", "))
	}

	kind := client.QuotaKinds[at]
	if _, twice := q.Values[kind.Key]; twice {
		return fmt.Errorf("%s is given twice", kind.Key)
	}
	if !slices.Contains(q.Who.Kinds(), kind) {
		return fmt.Errorf("%s is not for this kind of entity: IP addresses have only the quota connections", name)
	}
	if text == NoQuota {
		q.Values[kind.Key] = nil
		return nil
	}

	value, err := kind.Parse(text)
	if err != nil {
		return err
	}
	if value <= 0 || math.IsNaN(value) || math.IsInf(value, 0) {
		return fmt.Errorf("%s must be above 0: remove it to have no limit, or use ACLs to keep a client out", name)
	}

	q.Values[kind.Key] = &value
	if kind.InBytes() {
		q.Notes = append(q.Notes, config.SayBytes(strings.TrimSuffix(strings.TrimSpace(text), "/s")))
	}
	return nil
}

// Users returns the user that gets a limit, if the change names one.
func (q SetQuotas) Users() []auth.Principal {
	limits := slices.ContainsFunc(slices.Collect(maps.Values(q.Values)), func(v *float64) bool { return v != nil })
	if user := q.Who["user"]; user != nil && limits {
		return []auth.Principal{auth.User(*user)}
	}
	return nil
}

// Plan implements Change.
func (q SetQuotas) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if len(q.Values) == 0 {
		return nil, errors.New("name a quota to set or remove")
	}
	if err := c.CheckQuotas(ctx, q.Who, q.Values); err != nil {
		return nil, err
	}

	p := &Plan{}
	p.Data = map[string]any{"entity": q.Who, "quotas": q.Values}
	p.execute = func(ctx context.Context) (Report, error) {
		if err := c.SetQuotas(ctx, q.Who, q.Values); err != nil {
			return Report{}, err
		}
		return Report{Data: p.Data}, nil
	}
	p.measure = func(ctx context.Context) {
		q.describe(ctx, c, p)
		p.doubtPrincipals(ctx, c, q.Users()...)
	}

	for _, note := range q.Notes {
		c.Note(note)
	}
	return p, nil
}

// describe adds the quotas that change to a plan.
func (q SetQuotas) describe(ctx context.Context, c *client.Cluster, p *Plan) {
	ctx, cancel := measuring(ctx, c)
	defer cancel()
	stored, err := c.Quotas(ctx, q.Who)
	p.Basis = stored

	p.Head = []string{"Quota", "Now", "Then"}
	command := []string{"quota", "set", q.Who.String()}
	changed := SetQuotas{Who: q.Who, Values: map[string]*float64{}}
	for _, kind := range client.QuotaKinds {
		now := NoQuota
		if err != nil {
			now = "unknown"
		} else if len(stored) == 1 && stored[0].Limits[kind.Key] != 0 {
			now = kind.Format(stored[0].Limits[kind.Key])
		}

		value, named := q.Values[kind.Key]
		then := NoQuota
		if value != nil {
			then = kind.Format(*value)
		}

		if named && then != now {
			changed.Values[kind.Key] = value
			command = append(command, kind.Name+"="+then)
			p.row(kind.Name+", "+kind.Unit, now, then)
		}
	}

	if len(changed.Values) == 0 {
		p.Idle = true
		p.say("The quotas of %s already have these values.", q.Who)
		return
	}
	p.say("The quotas of %s will change on each node.", q.Who)
	p.Exact = changed
	p.Command = command
}
