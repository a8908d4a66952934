package auth

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/printable"
)

// This file has the grammar in which users type principals and resources, and in which the tools print them. Package
// printable describes names in quotes.

// ParsePrincipal parses a user's name such as ann, or a full principal such as User:ann or Group:payments. Any other
// name with a colon is a user's. Kafka's tools can store further types, which are written in quotes: "Role":temps.
func ParsePrincipal(text string) (Principal, error) {
	if kind, rest, quoted := printable.CutQuoted(text); quoted && strings.HasPrefix(rest, ":") {
		name, err := printable.ParseName(rest[1:])
		return Principal(kind + ":" + name), err
	}

	name, err := printable.ParseName(text)
	if Principal(name).hasKnownType() {
		return Principal(name), err
	}
	return User(name), err
}

func (p Principal) hasKnownType() bool { return p.IsUser() || p.IsGroup() }

// IsUser says whether p has the type User.
func (p Principal) IsUser() bool { return strings.HasPrefix(string(p), "User:") }

// Typed returns the text from which ParsePrincipal reads p.
func (p Principal) Typed() string {
	if p.hasKnownType() {
		return printable.Name(string(p))
	}

	kind, name, _ := strings.Cut(string(p), ":")
	return printable.Quote(kind) + ":" + printable.Name(name)
}

// Argument is Typed for a command line. It omits User: where that changes nothing.
func (p Principal) Argument() string {
	name := p.Name()
	if !p.IsUser() || Principal(name).hasKnownType() || strings.HasPrefix(name, "-") {
		return p.Typed()
	}
	return printable.Name(name)
}

// attribute matches the beginning of a part of a certificate's subject, such as OU= or 2.5.4.5=.
var attribute = regexp.MustCompile(`^ *[A-Za-z0-9.]+=`)

// IsSubject says whether a name begins like the subject of a certificate.
func IsSubject(name string) bool { return attribute.MatchString(name) }

// ContinuesSubject says whether the comma between two texts is within the subject of a certificate.
func ContinuesSubject(before, after string) bool {
	backslashes := len(before) - len(strings.TrimRight(before, `\`))
	return IsSubject(before) && (IsSubject(after) || backslashes%2 == 1)
}

// ParsePrincipals parses a list with semicolons, as in super.users, or else with commas. The commas within a
// certificate's subject separate nothing.
func ParsePrincipals(list string) ([]Principal, error) {
	items, err := printable.Split(list, ';')
	if len(items) == 1 {
		items, err = splitBetweenSubjects(list)
	}
	if err != nil {
		return nil, err
	}

	var all []Principal
	for _, item := range items {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		p, err := ParsePrincipal(item)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// commonNames matches CN=ann,CN=bob, which may be one subject or two.
var commonNames = regexp.MustCompile(`^ *CN=[^,]*(, *CN=[^,]*)+$`)

// splitBetweenSubjects splits a list at its commas, and refuses to guess where a subject ends.
func splitBetweenSubjects(list string) ([]string, error) {
	parts, err := printable.Split(list, ',')
	if err != nil {
		return nil, err
	}

	items := parts[:1:1]
	unclear := false
	for _, part := range parts[1:] {
		last := &items[len(items)-1]
		name := strings.TrimPrefix(strings.TrimSpace(*last), "User:")
		if ContinuesSubject(name, part) {
			*last += "," + part
			continue
		}

		// The part may be the rest of a value with a comma, as in O=Example, Inc.
		bare := !Principal(strings.Trim(part, `" `)).hasKnownType()
		unclear = unclear || bare && IsSubject(name) && strings.Contains(name, ",")
		items = append(items, part)
	}

	if unclear || slices.ContainsFunc(items, commonNames.MatchString) {
		return nil, fmt.Errorf("it is not clear where the subjects in %s end: put semicolons between the names, "+
			"or a single one in double quotes", printable.Line(list))
	}
	return items, nil
}

// TheCluster is the only resource of the type Cluster.
var TheCluster = Resource{Type: Cluster, Name: ClusterName, Pattern: Literal}

// ParseResourceType parses the name of a type, such as Topic.
func ParseResourceType(text string) (ResourceType, error) {
	kind := ResourceType(slices.Index(resourceNames, text))
	if kind < Topic {
		return 0, fmt.Errorf("%q is not a resource type: use one of %s", text, strings.Join(resourceNames[Topic:], ", "))
	}
	return kind, nil
}

// ParseResource parses a name, a prefix that ends in *, or * for all names. A * within quotes is part of the name.
func ParseResource(kind ResourceType, text string) (Resource, error) {
	pattern := Literal
	if prefix, starred := strings.CutSuffix(text, "*"); starred && prefix != "" {
		text = prefix
		pattern = Prefixed
	}

	name, err := printable.ParseName(text)
	if err == nil && name == "" {
		err = errors.New("the name of the resource is empty")
	}
	return Resource{Type: kind, Name: name, Pattern: pattern}, err
}

// ParseResources parses a list with commas. The cluster has no name, so its list is ignored.
func ParseResources(kind ResourceType, list string) ([]Resource, error) {
	if kind == Cluster {
		return []Resource{TheCluster}, nil
	}

	items, err := printable.Split(list, ',')
	if err != nil {
		return nil, err
	}

	all := make([]Resource, len(items))
	for i, item := range items {
		if all[i], err = ParseResource(kind, strings.TrimSpace(item)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Typed returns the text from which ParseResource and ParseResources read r.
func (r Resource) Typed() string {
	text := printable.Name(r.Name)
	likePrefix := r.Pattern != Prefixed && r.Name != Wildcard && strings.HasSuffix(r.Name, "*")
	if likePrefix || strings.Contains(r.Name, ",") {
		text = printable.Quote(r.Name)
	}

	if r.Pattern == Prefixed {
		return text + "*"
	}
	return text
}

// Typed returns an operation as the command line writes it, such as describe-configs.
func (o Operation) Typed() string {
	return strings.ToLower(wordBorder.ReplaceAllString(o.String(), "$1-$2"))
}

var wordBorder = regexp.MustCompile(`([a-z])([A-Z])`)
