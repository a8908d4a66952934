package awk

import (
	"fmt"
	"regexp"
	"strings"
)

// A statement returns false to skip the remaining statements for the line.
type statement func() (proceed bool)

type parser struct {
	*Program
	rest     string // the source that is not parsed yet
	printing bool   // Here, > would be a redirection.
}

// Parse parses a program. It returns an error for the parts of the language that the package lacks.
func Parse(source string) (*Program, error) {
	p := &parser{rest: source, Program: &Program{
		variables: map[string]value{"FS": ofText(" "), "OFS": ofText(" "), "ORS": ofText("\n"), "NR": ofNumber(0), "NF": ofNumber(0)},
	}}
	for p.take(separators); p.rest != "" && p.err == nil; p.take(separators) {
		switch p.take(`BEGIN\b|END\b`) {
		case "BEGIN":
			p.begin = append(p.begin, p.block())
		case "END":
			p.end = append(p.end, p.block())
		default:
			p.rules = append(p.rules, p.rule())
		}
	}
	return p.Program, p.err
}

const (
	separators   = `(?:[;\s]|#.*)*`
	statementEnd = `[;\n}#]|$`
)

var blanks = regexp.MustCompile(`^(?:[ \t\r]|\\\n)*`)

// match skips blanks, and returns where the regular expression matches at the start of the rest. After an error nothing matches.
func (p *parser) match(pattern string) []int {
	if p.err != nil {
		return nil
	}
	p.rest = blanks.ReplaceAllString(p.rest, "")
	return regexp.MustCompile(`^(?:` + pattern + `)`).FindStringIndex(p.rest)
}

func (p *parser) sees(pattern string) bool { return p.match(pattern) != nil }

// take consumes and returns the text that matches pattern, or returns "".
func (p *parser) take(pattern string) (token string) {
	if at := p.match(pattern); at != nil {
		token = p.rest[:at[1]]
		p.rest = p.rest[at[1]:]
	}
	return token
}

func (p *parser) expect(pattern string) string {
	p.require(p.sees(pattern))
	return p.take(pattern)
}

func (p *parser) require(ok bool) {
	if !ok {
		p.fail(fmt.Errorf("invalid or unsupported syntax before %.30q: this awk has no arrays, loops, redirections or assignments to fields", p.rest))
	}
}

func (p *parser) rule() statement {
	if p.sees(`\{`) {
		return p.block()
	}
	selected := p.expression()
	action := p.printer(nil)
	if !p.sees(statementEnd) {
		action = p.block()
	}
	return func() bool { return !selected().isTrue() || action() }
}

func (p *parser) block() statement {
	var all []statement
	p.expect(`\{`)
	for p.take(separators); p.take(`\}`) == "" && p.err == nil; p.take(separators) {
		all = append(all, p.statement())
	}
	return func() bool { return p.execute(all) }
}

func (p *parser) statement() statement {
	if p.take(`\s*`); p.sees(`\{`) {
		return p.block()
	}
	if p.take(`if\b`) != "" {
		return p.conditional()
	}
	s := p.simpleStatement()
	p.require(p.sees(statementEnd))
	return s
}

func (p *parser) conditional() statement {
	condition := p.group()
	then := p.statement()
	otherwise := func() bool { return true }
	if p.take(`[;\s]*else\b`) != "" {
		otherwise = p.statement()
	}
	return func() bool {
		if condition().isTrue() {
			return then()
		}
		return otherwise()
	}
}

func (p *parser) simpleStatement() statement {
	switch p.take(`(?:printf?|next|exit)\b`) {
	case "print":
		return p.printer(p.outputList())
	case "printf":
		var args []expression
		if p.sees(`\(`) {
			args = p.arguments()
		} else {
			args = p.outputList()
		}
		p.require(len(args) > 0)
		return always(func() { p.write(p.sprintf(args[0]().text, evaluate(args[1:]))) })
	case "next":
		return func() bool { return false }
	case "exit":
		status := func() value { return ofNumber(p.status) }
		if !p.sees(statementEnd) {
			status = p.expression()
		}
		return func() bool {
			p.status = int(status().number)
			p.exited = true
			return false
		}
	}
	if p.sees(identifier + ` *(?:[-+*/]?=[^=]|\+\+|--)`) {
		return p.assignment()
	}
	e := p.expression()
	return always(func() { e() })
}

func always(do func()) statement {
	return func() bool {
		do()
		return true
	}
}

func (p *parser) assignment() statement {
	name := p.take(identifier)
	p.checkVariable(name)
	p.require(name != "NF")
	operator := p.take(`[-+*/]?=|\+\+|--`)
	e := constant(ofNumber(1))
	if strings.HasSuffix(operator, "=") {
		e = p.expression()
	}
	if len(operator) == 2 {
		e = p.operation(operator[:1], func() value { return p.get(name) }, e)
	}
	return always(func() { p.variables[name] = e() })
}

func (p *parser) outputList() []expression {
	if p.sees(statementEnd) {
		return nil
	}
	p.printing = true
	defer func() { p.printing = false }()
	return p.list()
}

// printer prints the values of args, or without any the line.
func (p *parser) printer(args []expression) statement {
	if args == nil {
		args = []expression{p.line}
	}
	return always(func() {
		var texts []string
		for _, v := range evaluate(args) {
			texts = append(texts, v.text)
		}
		p.write(strings.Join(texts, p.get("OFS").text) + p.get("ORS").text)
	})
}
