package console

import (
	"bytes"
	"cmp"
	"context"
	"html/template"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/html"
)

// When a form fails, the error page shows it again with what the user has typed. This needs no code for each form, and
// no JavaScript: the console renders the page from which the request has come, takes the form out of it, and fills it
// in. If that page can't be rendered any more, the user gets plain fields with the typed text.

// pageField is the hidden field in which a form on an error page names its own page. Other forms have the Referer.
const pageField = "form-page"

// retryTime bounds the rendering of a failed form's page.
const retryTime = 5 * time.Second

// retry is a form that has failed.
type retry struct {
	// Form is the filled form, which is from the page with that URL and title.
	Form  template.HTML
	Page  template.URL
	Title string

	// These replace a Form that was not found.
	Action        template.URL
	Typed, Hidden url.Values
}

// retry returns the form that has sent a request, or nil if there is none.
func (c *Console) retry(r *request) *retry {
	if wantsJSON(r.Request) || r.ParseForm() != nil {
		return nil
	}

	sent := r.Form
	if r.Method == http.MethodPost {
		sent = r.PostForm
	}
	if len(sent) == 0 {
		return nil
	}
	return cmp.Or(c.formOnPage(r, sent), plainForm(r))
}

// plainForm returns the fields of a posted form, or nil for a confirmation. Those of other forms remain in the URL.
func plainForm(r *request) *retry {
	if !r.PostForm.Has(onceField) || r.PostForm.Has("change") {
		return nil
	}

	typed := maps.Clone(r.PostForm)
	hidden := url.Values{"seen": typed["seen"], pageField: typed[pageField]}
	for _, name := range []string{onceField, pageField, "seen", "typed"} {
		delete(typed, name)
	}
	if len(typed) == 0 {
		return nil
	}
	return &retry{Action: template.URL(r.URL.RequestURI()), Typed: typed, Hidden: hidden}
}

// formOnPage finds the form on the page from which a request has come, and fills it in.
func (c *Console) formOnPage(r *request, sent url.Values) *retry {
	from := c.pageAt(cmp.Or(sent.Get(pageField), r.Referer()))
	if from == nil || r.Cluster == nil {
		return nil
	}
	if r.Method == http.MethodGet && from.RequestURI() == r.URL.RequestURI() { // A live page fetches itself.
		return nil
	}

	document, title := c.renderAgain(r, from)
	if document == nil {
		return nil
	}

	for form := range document.Descendants() {
		if !isElement(form, "form") {
			continue
		}
		action, err := from.Parse(cmp.Or(attribute(form, "action"), from.Path))
		method := strings.ToUpper(cmp.Or(attribute(form, "method"), http.MethodGet))
		if err != nil || action.Path != r.URL.Path || method != r.Method || !couldSend(form, sent) {
			continue
		}

		fill(form, sent)
		setAttribute(form, "action", action.RequestURI())
		setAttribute(form, "class", cmp.Or(attribute(form, "class"), "column"))
		form.AppendChild(&html.Node{Type: html.ElementNode, Data: "input", Attr: []html.Attribute{
			{Key: "type", Val: "hidden"}, {Key: "name", Val: pageField}, {Key: "value", Val: from.RequestURI()},
		}})

		var text strings.Builder
		_ = html.Render(&text, form) // Writing to memory can't fail.
		return &retry{Form: template.HTML(text.String()), Page: template.URL(from.RequestURI()), Title: title}
	}
	return nil
}

// pageAt returns the page that a browser's URL names, as seen from the console's root, or nil if there is none.
func (c *Console) pageAt(address string) *url.URL {
	u, err := url.Parse(address)
	if err != nil {
		return nil
	}

	for i := range len(u.Path) { // A proxy may have added a prefix.
		if _, known := c.pages[u.Path[i:]]; known {
			return &url.URL{Path: u.Path[i:], RawQuery: u.RawQuery}
		}
	}
	return nil
}

// renderAgain returns a page as the user would get it now, with its title. It returns nil if the page fails.
func (c *Console) renderAgain(r *request, at *url.URL) (_ *html.Node, title string) {
	ctx, cancel := context.WithTimeout(r.Context(), retryTime)
	defer cancel()

	get := *r
	get.ctx = ctx
	get.Request = r.Clone(ctx)
	get.Method = http.MethodGet
	get.URL = at
	get.Form = at.Query()
	get.PostForm = url.Values{}

	shown := c.pages[at.Path]
	notes := r.notes
	v, err := shown.page(&get)
	r.notes = notes // The cluster's notes are about that page.
	if err != nil {
		return nil, ""
	}

	var text bytes.Buffer
	if c.templates.in(r.zone)[shown.template].ExecuteTemplate(&text, "main", c.frameOf(&get, v)) != nil {
		return nil, ""
	}
	document, _ := html.Parse(&text) // It is nil after an error.
	return document, v.Title
}

// couldSend reports whether a form has something to fill in, and may be the one that has sent the values.
func couldSend(form *html.Node, sent url.Values) (editable bool) {
	for _, field := range fieldsOf(form) {
		values := sent[attribute(field, "name")]
		switch attribute(field, "type") {
		case "hidden":
			if !slices.Contains(values, attribute(field, "value")) {
				return false
			}
		case "checkbox", "radio": // Browsers send only those that are checked.
			editable = true
		default:
			if len(values) == 0 && field.Data != "select" {
				return false
			}
			editable = true
		}
	}
	return editable
}

// fill sets the fields of a form to the values that it has sent. A password is not sent back.
func fill(form *html.Node, sent url.Values) {
	for _, field := range fieldsOf(form) {
		values := sent[attribute(field, "name")]
		switch kind := cmp.Or(attribute(field, "type"), field.Data); kind {
		case "hidden", "password":
		case "checkbox", "radio":
			setFlag(field, "checked", slices.Contains(values, attribute(field, "value")))
		case "select":
			for option := range field.Descendants() {
				if isElement(option, "option") {
					setFlag(option, "selected", slices.Contains(values, optionValue(option)))
				}
			}
		case "textarea":
			for field.FirstChild != nil {
				field.RemoveChild(field.FirstChild)
			}
			text := strings.ReplaceAll(values[len(values)-1], "\r\n", "\n")
			field.AppendChild(&html.Node{Type: html.TextNode, Data: text})
		default:
			setAttribute(field, "value", values[len(values)-1])
		}
	}
}

// fieldsOf returns the named fields of a form.
func fieldsOf(form *html.Node) (fields []*html.Node) {
	for n := range form.Descendants() {
		if isElement(n, "input", "textarea", "select") && attribute(n, "name") != "" {
			fields = append(fields, n)
		}
	}
	return fields
}

// optionValue returns what a browser sends for an option.
func optionValue(option *html.Node) string {
	hasValue := slices.ContainsFunc(option.Attr, func(a html.Attribute) bool { return a.Key == "value" })
	if hasValue || option.FirstChild == nil {
		return attribute(option, "value")
	}
	return strings.TrimSpace(option.FirstChild.Data)
}

func isElement(n *html.Node, names ...string) bool {
	return n.Type == html.ElementNode && slices.Contains(names, n.Data)
}

func attribute(n *html.Node, key string) string {
	for _, a := range n.Attr {
		if a.Key == key {
			return a.Val
		}
	}
	return ""
}

func setAttribute(n *html.Node, key, value string) {
	setFlag(n, key, false)
	n.Attr = append(n.Attr, html.Attribute{Key: key, Val: value})
}

// setFlag adds or removes an attribute without a value.
func setFlag(n *html.Node, key string, on bool) {
	n.Attr = slices.DeleteFunc(n.Attr, func(a html.Attribute) bool { return a.Key == key })
	if on {
		n.Attr = append(n.Attr, html.Attribute{Key: key})
	}
}
