package awk

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

type expression func() value

const (
	identifier    = `[A-Za-z_]\w*`
	stringLiteral = `"(?:[^"\\\n]|\\.)*"`
	regexpLiteral = `/(?:[^/\\\n]|\\.)*/`
	concatenation = ""
)

// levels has the patterns of the binary operators, from the lowest precedence to the highest.
var levels = []string{`\|\|\s*`, `&&\s*`, `!?~`, `[<>=!]=|[<>]`, concatenation, `[-+]`, `[*/%]`}

// reserved has the names that mean something in AWK, and so must not be mistaken for unset variables.
var reserved = strings.Fields(`break continue delete do else exit for func function getline if in next nextfile print printf return while
	atan2 close cos exp fflush gensub gsub index int log match rand sin split sprintf sqrt srand strftime sub systime
	ARGC ARGIND ARGV BEGINFILE CONVFMT ENDFILE ENVIRON FIELDWIDTHS FILENAME FNR FPAT IGNORECASE OFMT RS RT SUBSEP`)

func (p *Program) checkVariable(name string) {
	if slices.Contains(reserved, name) {
		p.fail(fmt.Errorf("%s is not supported by this reduced awk", name))
	}
}

func constant(v value) expression { return func() value { return v } }

func evaluate(all []expression) (values []value) {
	for _, e := range all {
		values = append(values, e())
	}
	return values
}

func (p *parser) line() value { return p.field(ofNumber(0)) }

func (p *parser) list() []expression {
	all := []expression{p.expression()}
	for p.take(`,\s*`) != "" {
		all = append(all, p.expression())
	}
	return all
}

// arguments parses a list in parentheses.
func (p *parser) arguments() []expression {
	defer func(printing bool) { p.printing = printing }(p.printing)
	p.printing = false
	p.expect(`\(`)
	all := p.list()
	p.expect(`\)`)
	return all
}

// group parses one expression in parentheses.
func (p *parser) group() expression {
	all := p.arguments()
	p.require(len(all) == 1)
	return all[0]
}

func (p *parser) expression() expression { return p.binary(0) }

func (p *parser) binary(level int) expression {
	if level == len(levels) {
		return p.operand()
	}
	left := p.binary(level + 1)
	for {
		p.require(!p.sees(`\+\+|--`) && !(p.printing && p.sees(`>`)))
		operator := strings.TrimSpace(p.take(levels[level]))
		switch {
		case operator == "" && !(levels[level] == concatenation && p.sees(`[\w"$(]`)):
			return left
		case strings.HasSuffix(operator, "~") && p.sees(regexpLiteral):
			left = p.operation(operator, left, p.regexp())
		default:
			left = p.operation(operator, left, p.binary(level+1))
		}
	}
}

// regexp parses a literal regular expression, and yields its text.
func (p *parser) regexp() expression {
	literal := p.take(regexpLiteral)
	return constant(ofText(p.pattern(literal[1 : len(literal)-1]).String()))
}

func (p *parser) operation(operator string, a, b expression) expression {
	divisor := func() float64 {
		n := b().number
		if n == 0 {
			p.fail(errors.New("division by zero"))
		}
		return n
	}
	return map[string]expression{
		concatenation: func() value { return ofText(a().text + b().text) },

		"||": func() value { return ofBool(a().isTrue() || b().isTrue()) },
		"&&": func() value { return ofBool(a().isTrue() && b().isTrue()) },
		"~":  func() value { return ofBool(p.pattern(b().text).MatchString(a().text)) },
		"!~": func() value { return ofBool(!p.pattern(b().text).MatchString(a().text)) },
		"==": func() value { return ofBool(compare(a(), b()) == 0) },
		"!=": func() value { return ofBool(compare(a(), b()) != 0) },
		"<":  func() value { return ofBool(compare(a(), b()) < 0) },
		"<=": func() value { return ofBool(compare(a(), b()) <= 0) },
		">":  func() value { return ofBool(compare(a(), b()) > 0) },
		">=": func() value { return ofBool(compare(a(), b()) >= 0) },
		"+":  func() value { return ofNumber(a().number + b().number) },
		"-":  func() value { return ofNumber(a().number - b().number) },
		"*":  func() value { return ofNumber(a().number * b().number) },
		"/":  func() value { return ofNumber(a().number / divisor()) },
		"%":  func() value { return ofNumber(math.Mod(a().number, divisor())) },
	}[operator]
}

func (p *parser) operand() expression {
	switch {
	case p.take(`\$`) != "":
		index := p.operand()
		return func() value { return p.field(index()) }
	case p.take(`!`) != "":
		negated := p.operand()
		return func() value { return ofBool(!negated().isTrue()) }
	case p.sees(`-[^-]`):
		return p.operation(p.take(`-`), constant(ofNumber(0)), p.operand())
	case p.sees(`\(`):
		return p.group()
	case p.sees(numeral):
		return constant(ofNumber(ofText(p.take(numeral)).number))
	case p.sees(stringLiteral):
		literal := p.take(stringLiteral)
		return constant(ofText(unescape(literal[1 : len(literal)-1])))
	case p.sees(regexpLiteral):
		return p.operation("~", p.line, p.regexp())
	}
	name := p.expect(identifier)
	if f, ok := functions[name]; ok {
		args := []expression{p.line}
		if name != "length" || p.sees(`\(`) {
			args = p.arguments()
		}
		p.require(len(args) >= f.least && len(args) <= f.most)
		return func() value { return f.call(p.Program, evaluate(args)) }
	}
	p.checkVariable(name)
	if strings.HasPrefix(p.rest, "(") {
		p.fail(fmt.Errorf("the function %s is not supported by this reduced awk", name))
	}
	return func() value { return p.get(name) }
}
