package search

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxTerms bounds the comparisons, texts, negations and brackets of an expression.
const maxTerms = 32

// parser reads this grammar:
//
//	or    = and {"or" and}
//	and   = unary {"and" unary}
//	unary = "not" unary | "(" or ")" | QUOTED | FIELD OPERATOR (QUOTED | WORDS)
type parser struct {
	rest        string
	terms       int
	comparisons []*comparison
}

var (
	orToken       = regexp.MustCompile(`^(?i:or\b|\|\|)`)
	andToken      = regexp.MustCompile(`^(?i:and\b|&&)`)
	notToken      = regexp.MustCompile(`^(?i:not\b|!)`)
	openToken     = regexp.MustCompile(`^\(`)
	closeToken    = regexp.MustCompile(`^\)`)
	quotedToken   = regexp.MustCompile(`^(?:"(?:[^"\\]|\\.)*"|'[^']*'|“[^”]*”)`)
	fieldToken    = regexp.MustCompile(`^(?:[\pL\pM\pN_$@#:/.-]|\[\d+\]|\["[^"]*"\])+`)
	operatorToken = regexp.MustCompile(`^(?i:[=!<>~]+|contains\b)`)
	anyOperator   = regexp.MustCompile(`(?i)[=<>≠≤≥]|\scontains\b`) // marks an attempt at a comparison
	step          = regexp.MustCompile(`\["([^"]*)"\]|([^.\[\]]+)`)
	wordsEnd      = regexp.MustCompile(`(?i)\s(?:and|or)(?:[\s(]|$)|&&|\|\||\)|$`)

	operators = map[string]string{"=": "=", "==": "=", "===": "=", "!=": "!=", "!==": "!=", "<>": "!=",
		"<": "<", "<=": "<=", ">": ">", ">=": ">=", "contains": "contains"}
)

// take returns the next token if it is of a kind, and otherwise "".
func (p *parser) take(kind *regexp.Regexp) string {
	token := kind.FindString(p.rest)
	p.rest = strings.TrimSpace(p.rest[len(token):])
	return token
}

func (p *parser) missing(what string) error {
	if p.rest == "" {
		return fmt.Errorf("%s is missing at the end", what)
	}
	return fmt.Errorf("%s is missing before %.20q", what, p.rest)
}

func (p *parser) all() (term, error) {
	t, err := p.or()
	switch {
	case err != nil || p.rest == "":
		return t, err
	case p.rest[0] == ')':
		return nil, p.missing("an opening bracket")
	}
	return nil, p.missing(`"and" or "or"`)
}

func (p *parser) or() (term, error)  { return p.joined("or", orToken, p.and) }
func (p *parser) and() (term, error) { return p.joined("and", andToken, p.unary) }

func (p *parser) joined(word string, between *regexp.Regexp, part func() (term, error)) (term, error) {
	j := junction{word: word}
	for more := true; more; more = p.take(between) != "" {
		t, err := part()
		if err != nil {
			return nil, err
		}
		j.terms = append(j.terms, t)
	}
	if len(j.terms) == 1 {
		return j.terms[0], nil
	}
	return j, nil
}

func (p *parser) unary() (term, error) {
	if p.terms++; p.terms > maxTerms {
		return nil, fmt.Errorf("it has more than %d parts", maxTerms)
	}
	// A field's name may begin with "not", as not-before does.
	if len(fieldToken.FindString(p.rest)) <= len("not") && p.take(notToken) != "" {
		t, err := p.unary()
		return negation{t}, err
	}
	if p.take(openToken) != "" {
		t, err := p.or()
		if err == nil && p.take(closeToken) == "" {
			err = p.missing("a closing bracket")
		}
		return t, err
	}
	if quoted := p.take(quotedToken); quoted != "" {
		if operatorToken.MatchString(p.rest) {
			return nil, fmt.Errorf("a field in quotes needs square brackets: [%q]", unquote(quoted))
		}
		return newText(unquote(quoted)), nil
	}
	return p.comparison()
}

func (p *parser) comparison() (term, error) {
	c := &comparison{field: p.take(fieldToken)}
	c.path = pathOf(c.field)
	if len(c.path) == 0 {
		return nil, p.missing("a field")
	}
	op := p.take(operatorToken)
	if op == "" {
		return nil, p.missing("a comparison of " + c.field)
	}
	if c.op = operators[strings.ToLower(op)]; c.op == "" {
		return nil, fmt.Errorf("%s is none of =, !=, <, <=, >, >= and contains", op)
	}
	if quoted := p.take(quotedToken); quoted != "" {
		c.want = unquote(quoted)
	} else {
		end := wordsEnd.FindStringIndex(p.rest)[0]
		c.want, p.rest = strings.TrimSpace(p.rest[:end]), strings.TrimSpace(p.rest[end:])
		switch {
		case c.want == "":
			return nil, p.missing("a value")
		case c.want[0] == '"' || c.want[0] == '\'':
			return nil, errors.New("a quote does not end")
		case anyOperator.MatchString(c.want):
			return nil, fmt.Errorf(`%.40q is not a single value: put "and" between comparisons, or quotes around the value`, c.want)
		}
		c.number, c.numeric = number(c.want)
	}
	c.part, c.dated = newText(c.want), isoTime.MatchString(c.want)
	p.comparisons = append(p.comparisons, c)
	return c, nil
}

// unquote returns the text of a quotedToken. Backslashes that escape nothing are text.
func unquote(token string) string {
	if s, err := strconv.Unquote(token); err == nil && token[0] == '"' {
		return s
	}
	_, quote := utf8.DecodeRuneInString(token)
	return token[quote : len(token)-quote]
}
