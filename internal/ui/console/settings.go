package console

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
)

// setting is a config with its documentation.
type setting struct {
	client.Config
	Doc     string
	Default string
	Own     bool   // it has a value of its own here
	Fixed   bool   // it can't be changed while the servers run
	Typed   string // the value as users type it
	Units   string // the value with a unit, such as 7d, empty if that says no more
}

func (s setting) Shown() string {
	if s.Value == nil {
		return "–"
	}
	return *s.Value
}

func described(c client.Config, table *config.Table) setting {
	out := setting{Config: c, Own: strings.HasPrefix(c.Source, "DYNAMIC") || strings.HasPrefix(c.Source, "STATIC")}
	if d, ok := table.Lookup(c.Name); ok {
		out.Doc, out.Default, out.Fixed = d.Doc, d.Default, d.ReadOnly
		if c.Value != nil {
			out.Units = d.InUnits(*c.Value)
			out.Typed = change.TypedValue(table, c.Name, *c.Value)
		}
	}
	return out
}

// sourceName returns the display name of a config source.
func sourceName(s string) string {
	for prefix, name := range map[string]string{"DYNAMIC_TOPIC": "this topic", "DYNAMIC_BROKER": "this node",
		"DYNAMIC_DEFAULT": "all nodes", "STATIC": "the server's start", "DEFAULT": "default",
		"DYNAMIC_GROUP": "this group"} {
		if strings.HasPrefix(s, prefix) {
			return name
		}
	}
	return strings.ToLower(s)
}

type topicSettingsPage struct {
	Topic    client.Topic
	Tab      string
	Settings []setting
}

// topicSettings shows the configs of a topic, and where each is set.
func topicSettings(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	all, err := describe(r, t.Name, true)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	p := topicSettingsPage{Topic: t, Tab: "settings"}
	for _, c := range all[0].Configs {
		p.Settings = append(p.Settings, described(c, config.Topics))
	}
	slices.SortStableFunc(p.Settings, func(a, b setting) int { // configs set here come first
		switch {
		case a.Own == b.Own:
			return 0
		case a.Own:
			return -1
		}
		return 1
	})
	return view{Title: visible(t.Name), Nav: "Topics", Data: p}, nil
}

type settingsPage struct {
	Settings []shared
	Nodes    []int32
}

// shared is a config with the nodes that have this value.
type shared struct {
	setting
	On string
	Of string // the owner of the config, for the page that changes it
}

// ofTheNode are the configs that describe an individual node, and so are expected to differ between nodes.
var ofTheNode = config.WithAgreement(config.DescribesNode)

// settings shows which configs of the brokers differ from their defaults, and on which nodes.
func settings(r *request) (view, error) {
	nodes, err := diagnose.Nodes(r.ctx, r.Cluster)
	if err != nil {
		return view{}, err
	}
	out := map[string][]client.OwnedConfig{}
	type value struct{ name, value, source string }
	on := map[value][]int32{}
	p := settingsPage{}
	for _, n := range nodes {
		if !n.Healthy() {
			continue
		}
		of := fmt.Sprintf("broker:%d", n.ID)
		owner, err := r.Owner(r.ctx, of)
		if err == nil {
			out[of], err = r.Configs(r.ctx, owner, nil, false)
		}
		if err != nil {
			return view{}, err
		}
		p.Nodes = append(p.Nodes, n.ID)
		for _, c := range out[of] {
			s := described(c.Config, config.Brokers)
			if d, ok := config.Brokers.Lookup(c.Name); slices.Contains(ofTheNode, c.Name) || ok && c.Value != nil && *c.Value == d.Default {
				continue
			}
			v := value{c.Name, s.Shown(), c.Source}
			if on[v] = append(on[v], n.ID); len(on[v]) == 1 {
				p.Settings = append(p.Settings, shared{setting: s, Of: of})
			}
		}
	}
	if wantsJSON(r.Request) {
		return view{Data: out}, nil
	}
	for i := range p.Settings {
		s := &p.Settings[i]
		who := on[value{s.Name, s.Shown(), s.Source}]
		switch {
		case len(who) == len(p.Nodes):
			s.On = "all nodes"
			if !strings.HasPrefix(s.Source, "DYNAMIC_BROKER") {
				s.Of = "brokers"
			}
		case len(who) == 1:
			s.On = fmt.Sprintf("node %d", who[0])
		default:
			s.On = "nodes " + client.List(who)
		}
	}
	slices.SortStableFunc(p.Settings, func(a, b shared) int { return strings.Compare(a.Name, b.Name) })
	return view{Title: "Settings", Nav: "Settings", Data: p}, nil
}

type editPage struct {
	Of, Name, What, Back string
	setting
	Valid string
}

// configsOf returns the configs that a page is about: those of a topic, or of the resource named by the "of" parameter.
func (r *request) configsOf(of string) (now []client.Config, table *config.Table, back string, err error) {
	if topic, ok := strings.CutPrefix(of, "topic:"); ok {
		all, err := describe(r, topic, true)
		if err != nil {
			return nil, nil, "", err
		}
		return all[0].Configs, config.Topics, string(path("/topic/settings", "name", topic)), nil
	}
	owner, err := r.Owner(r.ctx, of)
	if err != nil {
		return nil, nil, "", failure{400, err}
	}
	rows, err := r.Configs(r.ctx, owner, nil, true)
	for _, c := range rows {
		now = append(now, c.Config)
	}
	return now, owner.Table, "/settings", err
}

// edit asks for the new value of a config, and then shows the change.
func edit(r *request) (view, error) {
	of, name := r.FormValue("of"), strings.TrimSpace(r.FormValue("config"))
	now, table, back, err := r.configsOf(of)
	if err != nil {
		return view{}, err
	}
	d, ok := table.Lookup(name)
	if !ok {
		return view{}, notFound("there is no setting %q", visible(name))
	}
	e := editPage{Of: of, Name: name, What: ownerName(of), Back: back, setting: described(client.Config{Name: name}, table), Valid: d.Valid()}
	for _, c := range now {
		if c.Name == name {
			e.setting = described(c, table)
		}
	}
	return view{Title: name, Nav: navOf(of), Data: e}, nil
}

func navOf(of string) string {
	if strings.HasPrefix(of, "topic:") {
		return "Topics"
	}
	return "Settings"
}

func ownerName(of string) string {
	kind, name, _ := strings.Cut(of, ":")
	switch kind {
	case "brokers":
		return "all nodes"
	case "broker":
		return "node " + name
	}
	return kind + " " + visible(name)
}
