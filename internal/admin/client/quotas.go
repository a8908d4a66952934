package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

// QuotaKind is a resource that a quota limits, with its command-line name and its Kafka name.
type QuotaKind struct{ Name, Key, Unit string }

// ConnectionQuota is the kind of quotas for addresses. The others are for users and client ids.
const ConnectionQuota = "connection_creation_rate"

// QuotaKinds has all kinds of quotas.
var QuotaKinds = []QuotaKind{
	{"produce", "producer_byte_rate", "bytes per second"},
	{"fetch", "consumer_byte_rate", "bytes per second"},
	{"requests", "request_percentage", "percent of one CPU"},
	{"changes", "controller_mutation_rate", "partitions created or deleted per second"},
	{"connections", ConnectionQuota, "new connections per second"},
}

// bytes says whether the quota is a number of bytes.
func (k QuotaKind) bytes() bool { return strings.HasSuffix(k.Key, "_byte_rate") }

// Format writes a value as users type it.
func (k QuotaKind) Format(v float64) string {
	if k.bytes() {
		return config.FormatBytes(int64(v))
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}

// quotaTypes pairs the command-line names of quota entity types with Kafka's.
var quotaTypes = []struct{ name, key string }{{"user", "user"}, {"client", "client-id"}, {"ip", "ip"}}

// Entity identifies the clients to which a quota applies. It maps Kafka's entity types to names. A nil name is the
// default entity, which stands for all clients without a quota of their own.
type Entity map[string]*string

// String writes the entity as users type it, for example user:ann,client:*.
func (e Entity) String() string {
	var who []string
	for _, t := range quotaTypes {
		if name, ok := e[t.key]; ok && name == nil {
			who = append(who, t.name+":*")
		} else if ok {
			who = append(who, t.name+":"+*name)
		}
	}
	return strings.Join(who, ",")
}

// ParseEntity reads the form that String writes.
func ParseEntity(s string) (Entity, error) {
	e := Entity{}
	for _, part := range strings.Split(s, ",") {
		kind, name, ok := strings.Cut(part, ":")
		i := slices.IndexFunc(quotaTypes, func(t struct{ name, key string }) bool { return t.name == kind })
		if !ok || name == "" || i < 0 {
			return nil, fmt.Errorf("%q is not a quota entity: write user:NAME, client:ID, user:NAME,client:ID or "+
				"ip:ADDRESS, with * for the default", part)
		}
		key := quotaTypes[i].key
		if _, twice := e[key]; twice {
			return nil, fmt.Errorf("%q has two names after %s:, and a quota is for one", s, kind)
		}
		if e[key] = nil; name != "*" {
			e[key] = &name
		}
	}
	return e, nil
}

// Quota has the limits that each node applies to an entity, keyed by Kafka's quota names.
type Quota struct {
	Who    Entity             `json:"entity"`
	Limits map[string]float64 `json:"quotas"`
}

// Quotas lists all quotas, or those of one entity if who is not empty.
func (s *Cluster) Quotas(ctx context.Context, who Entity) ([]Quota, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Strict = len(who) > 0
	for kind, name := range who {
		c := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, Match: name}
		if name == nil {
			c.MatchType = 1 // everyone without a quota of their own
		}
		req.Components = append(req.Components, c)
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	rows := []Quota{}
	for _, e := range resp.Entries {
		row := Quota{Entity{}, map[string]float64{}}
		for _, p := range e.Entity {
			row.Who[p.Type] = p.Name
		}
		for _, v := range e.Values {
			row.Limits[v.Key] = v.Value
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// ParseQuota is QuotaKind.Parse with a note about an ambiguous unit.
func (s *Cluster) ParseQuota(k QuotaKind, text string) (float64, error) {
	if k.bytes() {
		s.Note(config.SayBytes(sizeOfRate(text)))
	}
	return k.Parse(text)
}

func sizeOfRate(text string) string { return strings.TrimSuffix(strings.TrimSpace(text), "/s") }

// Parse reads a value as users type it.
func (k QuotaKind) Parse(text string) (float64, error) {
	if !k.bytes() {
		v, err := strconv.ParseFloat(strings.TrimSuffix(text, "%"), 64)
		if err != nil {
			err = fmt.Errorf("%s: %q is not a number", k.Name, text)
		}
		return v, err
	}
	n, err := config.ParseBytes(sizeOfRate(text))
	return float64(n), err
}

// SetQuotas atomically changes an entity's quotas, which are keyed by Kafka's quota names. A nil value removes a quota.
func (s *Cluster) SetQuotas(ctx context.Context, who Entity, values map[string]*float64) error {
	return s.SetOrCheckQuotas(ctx, who, values, false)
}

// SetOrCheckQuotas is SetQuotas, or with dry only asks whether the change would be accepted.
func (s *Cluster) SetOrCheckQuotas(ctx context.Context, who Entity, values map[string]*float64, dry bool) error {
	entry := kmsg.AlterClientQuotasRequestEntry{}
	for _, kind := range slices.Sorted(maps.Keys(who)) {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: who[kind]})
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		op := kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: values[key] == nil}
		if !op.Remove {
			op.Value = *values[key]
		}
		entry.Ops = append(entry.Ops, op)
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.ValidateOnly = dry
	req.Entries = append(req.Entries, entry)
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range resp.Entries {
		errs = append(errs, ResponseError(e.ErrorCode, e.ErrorMessage))
	}
	return errors.Join(errs...)
}
