// Package awk runs the part of the AWK language that one-line programs in init scripts use.
//
// It has patterns, BEGIN and END, fields, variables, arithmetic, comparisons, print, printf, if, next and exit, and the
// functions length, substr, system, tolower and toupper. Everything else, such as arrays, loops and redirections, is
// rejected before the program runs. The parser turns each construct into a closure.
package awk

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"math/big"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// value is a string, a number, or both: an unset variable, or input that looks like a number.
type value struct {
	text    string
	number  float64
	numeric bool
}

const numeral = `(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?`

var leadingNumber = regexp.MustCompile(`^\s*[-+]?` + numeral + `\s*`)

func ofText(text string) value {
	number, _ := strconv.ParseFloat(strings.TrimSpace(leadingNumber.FindString(text)), 64) // Other text counts as 0.
	return value{text: text, number: number}
}

func ofInput(text string) value {
	v := ofText(text)
	v.numeric = text != "" && leadingNumber.FindString(text) == text
	return v
}

func ofNumber[T int | float64](n T) value {
	number := float64(n)
	format := "%.6g"
	if number == math.Trunc(number) {
		format = "%.0f"
	}
	return value{text: fmt.Sprintf(format, number), number: number, numeric: true}
}

func ofBool(b bool) value {
	if b {
		return ofNumber(1)
	}
	return ofNumber(0)
}

func (v value) isTrue() bool { return v.numeric && v.number != 0 || !v.numeric && v.text != "" }

func compare(a, b value) int {
	if a.numeric && b.numeric {
		return cmp.Compare(a.number, b.number)
	}
	return strings.Compare(a.text, b.text)
}

// Program is a parsed program with its state.
type Program struct {
	begin, rules, end []statement

	out       io.Writer
	variables map[string]value
	fields    []string // The first is the whole line.
	exited    bool
	status    int
	err       error
}

// Set sets a variable, as the option -v does.
func (p *Program) Set(name, text string) {
	p.checkVariable(name)
	p.variables[name] = ofInput(unescape(text))
}

var escape = regexp.MustCompile(`\\(?:[\\"/abfnrtv]|[0-3]?[0-7]{1,2}|x[[:xdigit:]]{2})`)

// unescape replaces the escape sequences of a string. Other backslashes stay, because it may be a regular expression.
func unescape(text string) string {
	return escape.ReplaceAllStringFunc(text, func(sequence string) string {
		if code, err := strconv.ParseUint(sequence[1:], 8, 8); err == nil {
			return string([]byte{byte(code)})
		}
		if character, err := strconv.Unquote(`"` + sequence + `"`); err == nil {
			return character
		}
		return sequence[1:]
	})
}

// Run runs the program once, and returns its exit code. scan calls its argument for each line of input, until that returns false.
func (p *Program) Run(out io.Writer, scan func(more func(line string) bool) error) (int, error) {
	p.out = out
	p.execute(p.begin)
	if !p.exited && p.err == nil && len(p.rules)+len(p.end) > 0 {
		p.fail(scan(func(line string) bool {
			p.fields = append([]string{line}, p.split(line)...)
			p.variables["NF"] = ofNumber(len(p.fields) - 1)
			p.variables["NR"] = ofNumber(p.get("NR").number + 1)
			p.execute(p.rules)
			return !p.exited && p.err == nil
		}))
	}
	p.execute(p.end)
	return p.status, p.err
}

// fail keeps the first error, which ends parsing or running.
func (p *Program) fail(err error) { p.err = cmp.Or(p.err, err) }

func (p *Program) execute(all []statement) (proceed bool) {
	for _, s := range all {
		if p.err != nil || !s() {
			return false
		}
	}
	return true
}

func (p *Program) get(name string) value {
	if v, set := p.variables[name]; set {
		return v
	}
	return value{numeric: true}
}

func (p *Program) field(index value) value {
	switch i := int(index.number); {
	case i < 0:
		p.fail(fmt.Errorf("there is no field $%s", index.text))
	case i < len(p.fields):
		return ofInput(p.fields[i])
	}
	return value{}
}

func (p *Program) split(line string) []string {
	switch separator := p.get("FS").text; {
	case separator == " " || line == "":
		return strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
	case len(separator) <= 1:
		return strings.Split(line, separator)
	default:
		return splitAt(p.pattern(separator), line)
	}
}

// splitAt differs from Regexp.Split in that an empty match separates nothing.
func splitAt(separator *regexp.Regexp, line string) (fields []string) {
	separator.Longest()
	start := 0
	for _, at := range separator.FindAllStringIndex(line, -1) {
		if at[0] < at[1] {
			fields = append(fields, line[start:at[0]])
			start = at[1]
		}
	}
	return append(fields, line[start:])
}

// foreignEscape matches the escape sequences that mean something else to Go than to awk.
var foreignEscape = regexp.MustCompile(`\\[<>AbBdDpPQz]`)

func (p *Program) pattern(text string) *regexp.Regexp {
	if sequence := foreignEscape.FindString(strings.ReplaceAll(text, `\\`, "")); sequence != "" {
		p.fail(fmt.Errorf("%s in a regular expression is not supported by this reduced awk", sequence))
	}
	pattern, err := regexp.Compile(text)
	if err != nil {
		p.fail(err)
		return regexp.MustCompile("")
	}
	return pattern
}

func (p *Program) write(text string) {
	if p.err == nil {
		_, p.err = io.WriteString(p.out, text)
	}
}

var conversion = regexp.MustCompile(`%[-+ 0-9.]*.`)

func (p *Program) sprintf(format string, args []value) string {
	return conversion.ReplaceAllStringFunc(format, func(verb string) string {
		letter := verb[len(verb)-1:]
		if letter == "%" {
			return letter
		}
		if len(args) == 0 || !strings.Contains("sdf", letter) {
			p.fail(fmt.Errorf("printf %s: only %%s, %%d and %%f are supported, each with an argument", verb))
			return ""
		}
		arg := args[0]
		args = args[1:]
		switch letter {
		case "d":
			return fmt.Sprintf(verb, p.integer(arg.number))
		case "f":
			return fmt.Sprintf(verb, arg.number)
		}
		return fmt.Sprintf(verb, arg.text)
	})
}

// integer truncates a number of any size.
func (p *Program) integer(number float64) *big.Int {
	whole, finite := new(big.Int).SetString(fmt.Sprintf("%.0f", math.Trunc(number)), 10)
	if !finite {
		p.fail(fmt.Errorf("printf: %v is not an integer", number))
	}
	return whole
}

// functions has the least and the most arguments of each function.
var functions = map[string]struct {
	least, most int
	call        func(*Program, []value) value
}{
	"length":  {1, 1, func(_ *Program, args []value) value { return ofNumber(len([]rune(args[0].text))) }},
	"tolower": {1, 1, func(_ *Program, args []value) value { return changeCase(args[0], strings.ToLower) }},
	"toupper": {1, 1, func(_ *Program, args []value) value { return changeCase(args[0], strings.ToUpper) }},
	"substr":  {2, 3, substr},
	"system":  {1, 1, system},
}

// changeCase keeps the bytes that are not UTF-8.
func changeCase(v value, change func(string) string) value {
	characters := strings.Split(v.text, "")
	for i, c := range characters {
		if utf8.ValidString(c) {
			characters[i] = change(c)
		}
	}
	return ofText(strings.Join(characters, ""))
}

func substr(_ *Program, args []value) value {
	text := strings.Split(args[0].text, "")
	start := int(args[1].number) - 1
	end := len(text)
	if len(args) == 3 {
		end = min(max(start+int(args[2].number), 0), end)
	}
	return ofText(strings.Join(text[min(max(start, 0), end):end], ""))
}

func system(p *Program, args []value) value {
	if p.err != nil {
		return value{}
	}
	cmd := exec.Command("sh", "-c", args[0].text)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, p.out, os.Stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		p.fail(err)
	}
	return ofNumber(cmd.ProcessState.ExitCode())
}
