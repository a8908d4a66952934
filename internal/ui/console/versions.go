package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

// versionPage is the form for a new version of a subject, and the result of its check.
type versionPage struct {
	Subject    string      `json:"subject"`
	Type       schema.Type `json:"type"`
	Text       string      `json:"text"`
	References string      `json:"references"` // one a line

	Result   string     `json:"verdict,omitempty"`
	Passes   bool       `json:"passes"`
	Messages []string   `json:"messages,omitempty"`
	Seen     string     `json:"seen,omitempty"` // a hash of the latest version at the time of the check
	Lines    []diffLine `json:"-"`
}

// Types returns the choices for Type.
func (versionPage) Types() []schema.Type {
	return []schema.Type{schema.Avro, schema.JSON, schema.Protobuf}
}

func (p versionPage) view() view { return view{Title: "Register a schema", Nav: "Schemas", Data: p} }

func (p versionPage) path() string { return "/subjects/" + url.PathEscape(p.Subject) }

func versionForm(r *request) versionPage {
	return versionPage{
		Subject: strings.TrimSpace(r.FormValue("name")), Type: schema.Type(r.FormValue("type")), References: r.FormValue("references"),
		Text: strings.ReplaceAll(r.FormValue("text"), "\r\n", "\n"),
	}
}

// posted returns the form's schema as the registry takes it.
func (p versionPage) posted() (*catalog.Version, error) {
	if p.Subject == "" {
		return nil, badRequest("name the subject, such as orders-value")
	}
	v := &catalog.Version{ID: -1, SchemaType: cmp.Or(p.Type, schema.Guess(p.Text)), Text: p.Text}
	for line := range strings.Lines(p.References) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		reference, ok := client.ParseReference(line)
		if !ok {
			return nil, badRequest("%q is not a reference: write NAME=SUBJECT:VERSION, one a line", visible(line))
		}
		v.References = append(v.References, reference)
	}
	return v, nil
}

// askRegistry sends the schema registry a GET request, or a POST if posted is not nil. A 404 leaves result unchanged.
func (r *request) askRegistry(target string, posted *catalog.Version, result any) error {
	var err error
	if posted == nil {
		err = r.Schemas.Get(r.ctx, target, result)
	} else {
		err = r.Schemas.Call(r.ctx, http.MethodPost, target, posted, result)
	}
	if resolver.IsNotFound(err) {
		return nil
	}
	return err
}

// newVersion shows the form, with the latest version if there is one. It reads the schemas topic directly, because the
// first request to the registry would create that topic.
func newVersion(r *request) (view, error) {
	p := versionPage{Subject: r.FormValue("name")}
	if p.Subject == "" {
		return p.view(), nil
	}
	err := r.withSchemas(func(g *client.Registry) error {
		if v := g.Latest(p.Subject); v != nil {
			p.Type = v.Type()
			p.Text = client.SchemaText(v)
			for _, reference := range v.References {
				p.References += fmt.Sprintf("%s=%s:%d\n", reference.Name, reference.Subject, reference.Version)
			}
		}
		return nil
	})
	return p.view(), err
}

// checkVersion shows whether the form's schema can be registered. Otherwise it shows the form again,
// so that the user's text is not lost.
func checkVersion(r *request) (view, error) {
	if err := parseForm(r.Request); err != nil {
		return view{}, err
	}
	p := versionForm(r)
	if r.FormValue("edit") != "" {
		return p.view(), nil
	}
	err := p.check(r)
	if _, told := errors.AsType[failure](err); told && !wantsJSON(r.Request) {
		p.Result = err.Error()
		err = nil
	}
	return p.view(), err
}

func (p *versionPage) check(r *request) error {
	posted, err := p.posted()
	if err != nil {
		return err
	}
	var latest, same *catalog.Version
	if err := r.askRegistry(p.path()+"/versions/latest", nil, &latest); err != nil {
		return err
	}
	if err := r.askRegistry(p.path(), posted, &same); err != nil {
		return err
	}
	if same != nil {
		p.Result = fmt.Sprintf("%s has this schema already, as version %d.", p.Subject, same.Version)
		return nil
	}
	var result struct {
		Compatible bool     `json:"is_compatible"`
		Messages   []string `json:"messages"`
	}
	if err := r.askRegistry("/compatibility"+p.path()+"/versions?verbose=true", posted, &result); err != nil {
		return err
	}
	p.Passes = result.Compatible
	p.Messages = result.Messages
	p.Seen = seen(latest)
	p.Lines = r.differences(latest, posted)
	switch {
	case !p.Passes:
		p.Result = fmt.Sprintf("The schema is not compatible with %s.", p.Subject)
	case latest == nil:
		p.Result = fmt.Sprintf("The schema is valid, and would be the only version of %s.", p.Subject)
	default:
		p.Result = fmt.Sprintf("The schema passes the check of %s. These are its differences from version %d.", p.Subject, latest.Version)
	}
	return nil
}

// registerVersion registers a schema that checkVersion has shown.
func registerVersion(r *request) (string, error) {
	p := versionForm(r)
	posted, err := p.posted()
	if err != nil {
		return "", err
	}
	var latest *catalog.Version
	if err := r.askRegistry(p.path()+"/versions/latest", nil, &latest); err != nil {
		return "", err
	}
	if r.FormValue("seen") != seen(latest) {
		return "", errChanged
	}
	var stored catalog.Version
	if err := r.askRegistry(p.path()+"/versions", posted, &stored); err != nil {
		return "", err
	}
	return string(path("/schema", "name", stored.Subject, "version", stored.Version)), nil
}
