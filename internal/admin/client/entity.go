package client

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// Entity identifies the clients to which a quota applies. It maps Kafka's entity types to names. A nil name is the
// default entity, which stands for all clients without a quota of their own.
type Entity map[string]*string

// EntityTypes are Kafka's types of entities.
var EntityTypes = []string{"user", "client-id", "ip"}

// entityWords are the EntityTypes on the command line.
var entityWords = []string{"user", "client", "ip"}

// DefaultName is Kafka's word for the default entity. A * means the same.
const DefaultName = "<default>"

// NewEntity parses a typed name for each of some EntityTypes.
func NewEntity(names map[string]string) (Entity, error) {
	if _, forAddress := names["ip"]; len(names) == 0 || forAddress && len(names) > 1 {
		return nil, errors.New("a quota is for a user, a client id, both, or an IP address")
	}

	e := Entity{}
	for kind, text := range names {
		if text == auth.Wildcard || text == DefaultName {
			e[kind] = nil
			continue
		}

		name, err := parseEntityName(kind, text)
		if err != nil {
			return nil, err
		}
		e[kind] = &name
	}
	return e, nil
}

// parseEntityName returns a name as the cluster stores it.
func parseEntityName(kind, text string) (string, error) {
	name, err := printable.ParseName(text)
	switch {
	case err != nil:
		return "", err
	case name == "" || !utf8.ValidString(name):
		return "", fmt.Errorf("%q is not the name of a %s", name, kind)
	case kind != "ip":
		return name, nil
	}

	addr, err := netip.ParseAddr(name)
	if err != nil {
		return "", fmt.Errorf("%q is neither an IP address nor %s", name, DefaultName)
	}
	return addr.Unmap().WithZone("").String(), nil
}

// ParseEntity parses the form that String writes. The commas within a certificate's subject separate nothing.
func ParseEntity(text string) (Entity, error) {
	parts, err := printable.Split(text, ',')
	if err != nil {
		return nil, err
	}

	names := map[string]string{}
	kind := ""
	for _, part := range parts {
		word, name, _ := strings.Cut(part, ":")
		i := slices.Index(entityWords, strings.TrimSpace(word))

		switch {
		case i < 0 && auth.ContinuesSubject(names[kind], part):
			names[kind] += "," + part
		case i < 0 || name == "":
			return nil, fmt.Errorf("%q is not a quota entity: write user:NAME, client:ID, user:NAME,client:ID or "+
				"ip:ADDRESS, with * for the default", part)
		case names[EntityTypes[i]] != "":
			return nil, fmt.Errorf("%q has two names after %s:, and a quota is for one", text, word)
		default:
			kind = EntityTypes[i]
			names[kind] = name
		}
	}
	return NewEntity(names)
}

// Typed returns the text from which NewEntity reads the name for one of the entity's types.
func (e Entity) Typed(kind string) string {
	switch name := e[kind]; {
	case name == nil:
		return DefaultName
	case *name == auth.Wildcard || *name == DefaultName:
		return printable.Quote(*name)
	default:
		return printable.Name(*name)
	}
}

// String writes the entity as users type it, for example user:ann,client:*.
func (e Entity) String() string {
	var parts []string
	for i, kind := range EntityTypes {
		name, has := e[kind]
		switch {
		case !has:
		case name == nil:
			parts = append(parts, entityWords[i]+":*")
		case hasLooseComma(*name):
			parts = append(parts, entityWords[i]+":"+printable.Quote(*name))
		default:
			parts = append(parts, entityWords[i]+":"+e.Typed(kind))
		}
	}
	return strings.Join(parts, ",")
}

// hasLooseComma says whether a name has a comma that is not between the parts of a subject.
func hasLooseComma(name string) bool {
	parts := strings.Split(name, ",")
	return len(parts) > 1 && slices.ContainsFunc(parts, func(part string) bool { return !auth.IsSubject(part) })
}

// Kinds returns the kinds of quotas that the entity can have.
func (e Entity) Kinds() []QuotaKind {
	_, forAddress := e["ip"]
	return slices.DeleteFunc(slices.Clone(QuotaKinds), func(k QuotaKind) bool {
		return forAddress != (k.Key == ConnectionQuota)
	})
}
