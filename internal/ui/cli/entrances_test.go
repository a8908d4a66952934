package cli

import (
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// entranceCase is one input, as users give it at each entrance. An empty field skips an entrance that lacks the
// change. Each entrance works on a name of its own, for which {n} stands.
type entranceCase struct {
	name string
	// setup has commands that run first, without "chronik". A command reads what follows " <<< ".
	setup []string

	command string // as typed into a shell, with --execute if it needs that
	form    string // the URL of the console's preview, or "POST " and the URL of a form without one
	file    string // for chronik apply

	// refusal is a part of the message with which each entrance must refuse the input, before it changes anything.
	refusal string
	// check is a command whose output must be the same after each entrance, and must contain want.
	check, want string
}

// entrances is a node with its three entrances.
type entrances struct {
	t       *testing.T
	nodes   []*node.Node
	console string
	client  http.Client
}

// sendThroughAllEntrances expects the same result from the command line, the console, the console's equivalent command
// and chronik apply.
func sendThroughAllEntrances(t *testing.T, cases []entranceCase, edit ...func(*config.Node)) {
	startEntrances(t, 1, edit...).send(cases)
}

// startEntrances starts a cluster, and uses the entrances of its first node.
func startEntrances(t *testing.T, size int, edit ...func(*config.Node)) *entrances {
	beside(t)
	nodes := nodetest.Start(t, size, func(n *node.Node) node.Console { return console.New(n) }, edit...)
	reach(t, nodes[0].KafkaAddr())
	e := &entrances{t: t, nodes: nodes, console: "http://" + nodes[0].AdminAddr(), client: http.Client{Timeout: bound}}
	t.Cleanup(e.client.CloseIdleConnections)
	return e
}

func (e *entrances) send(cases []entranceCase) {
	t := e.t
	for i, c := range cases {
		ways := []struct {
			name, input string
			send        func(string) (bool, string)
		}{
			{"command", c.command, e.run},
			{"console", c.form, e.submit},
			{"equivalent", c.form, e.runEquivalent},
			{"apply", c.file, e.apply},
		}

		first := ""
		for _, way := range ways {
			hasNoCommand := c.refusal != "" || strings.HasPrefix(c.form, "POST ")
			if way.input == "" || way.name == "equivalent" && hasNoCommand {
				continue
			}

			state := e.try(c, fmt.Sprintf("n%d%.3s", i+100, way.name), way.input, way.send)
			if first != "" && state != first {
				t.Errorf("%s: after %s:\n%s\nafter the first entrance:\n%s", c.name, way.name, state, first)
			}
			first = state
		}
	}
}

// try sends an input through one entrance, and returns the output of the case's check with {n} for the name.
func (e *entrances) try(c entranceCase, name, input string, send func(string) (bool, string)) string {
	named := func(text string) string { return strings.ReplaceAll(text, "{n}", name) }
	state := func() string {
		_, out, _ := chronik(e.t, "", e.words(named(c.check))...)
		return strings.Join(strings.Fields(strings.ReplaceAll(topicID.ReplaceAllString(out, ""), name, "{n}")), " ")
	}

	for _, command := range c.setup {
		if done, said := e.run(named(command)); !done {
			e.t.Fatalf("%s: %s: %s", c.name, command, said)
		}
	}

	before := state()
	done, said := send(named(input))
	after := state()

	switch {
	case c.refusal == "" && !done:
		e.t.Errorf("%s: %s is refused: %s", c.name, named(input), said)
	case c.refusal != "" && (done || !strings.Contains(strings.ToLower(said), strings.ToLower(named(c.refusal)))):
		e.t.Errorf("%s: %s is not refused with %q: %s", c.name, named(input), c.refusal, said)
	case c.refusal != "" && after != before:
		e.t.Errorf("%s: %s has changed\n%s\nto\n%s", c.name, named(input), before, after)
	case !strings.Contains(after, c.want):
		e.t.Errorf("%s: after %s, %s lacks %q:\n%s", c.name, named(input), c.check, c.want, after)
	}
	return after
}

var topicID = regexp.MustCompile(`, id [\w-]{22}`)

// words splits a command as a user's shell does.
func (e *entrances) words(command string) []string {
	if !strings.ContainsAny(command, `'"\`) {
		return strings.Fields(command)
	}

	out, err := exec.Command("bash", "-c", `printf '%s\0' `+command).Output()
	noErrors(e.t, err)
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

func (e *entrances) run(command string) (done bool, said string) {
	command, input, _ := strings.Cut(command, " <<< ")
	code, out, errs := chronik(e.t, input, e.words(command)...)
	return code == 0, out + errs
}

func (e *entrances) apply(file string) (done bool, said string) {
	done, said = e.run("apply -f - --execute --allow-data-loss --allow-moving-keys <<< " + file)
	if !done && !strings.Contains(said, "nothing was changed") {
		e.t.Errorf("apply has accepted a plan that fails:\n%s\n%s", file, said)
	}
	return done, said
}

var (
	hiddenField = regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`)
	nameToType  = regexp.MustCompile(`Type <b>([^<]*)</b>`)
)

// submit sends a form, and confirms its preview. What a preview accepts must be executed.
func (e *entrances) submit(form string) (done bool, said string) {
	if target, direct := strings.CutPrefix(form, "POST "); direct {
		path, fields, _ := strings.Cut(target, "?")
		return e.ask(http.MethodPost, path, fields, "text/html")
	}

	path, _, _ := strings.Cut(form, "?")
	shown, page := e.ask(http.MethodGet, form, "", "text/html")
	_, confirmation, offered := strings.Cut(page, `class="column confirm"`)
	if !shown || !offered {
		return false, html.UnescapeString(page)
	}

	if strings.Contains(page, "Equivalent command") && !strings.Contains(confirmation, " -b 127.0.0.1:") {
		e.t.Errorf("the command of %s would go to the default cluster: %s", form, confirmation)
	}

	fields := url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(confirmation, -1) {
		fields.Add(field[1], html.UnescapeString(field[2]))
	}
	if name := nameToType.FindStringSubmatch(confirmation); name != nil {
		fields.Set("typed", html.UnescapeString(name[1]))
	}

	done, said = e.ask(http.MethodPost, path, fields.Encode(), "text/html")
	if !done {
		e.t.Errorf("the preview of %s has promised what fails: %s", form, said)
	}
	return done, said
}

// runEquivalent runs the command that a preview offers.
func (e *entrances) runEquivalent(form string) (done bool, said string) {
	_, page := e.ask(http.MethodGet, form, "", "application/json")
	var preview struct{ Command string }
	noErrors(e.t, json.Unmarshal([]byte(page), &preview))
	if preview.Command == "" {
		return false, page
	}
	return e.run(strings.TrimPrefix(preview.Command, "chronik "))
}

// ask sends a request from a browser whose time zone is not the machine's.
func (e *entrances) ask(method, target, body, accept string) (ok bool, page string) {
	req, err := http.NewRequestWithContext(e.t.Context(), method, e.console+target, strings.NewReader(body))
	noErrors(e.t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", accept)
	req.AddCookie(&http.Cookie{Name: "chronik_zone", Value: "Asia/Tokyo"})

	res, err := e.client.Do(req)
	noErrors(e.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	noErrors(e.t, err)

	if res.StatusCode >= http.StatusInternalServerError {
		e.t.Errorf("%s %s: status %d\n%s", method, target, res.StatusCode, text)
	}
	if res.StatusCode != http.StatusOK {
		return false, html.UnescapeString(string(text))
	}
	return true, string(text)
}
