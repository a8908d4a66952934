// Package change has the administrative changes of a cluster. The command line, the console and chronik apply all use
// it, so they accept, refuse and preview the same things.
//
// A change goes through three steps:
//
//  1. A function Parse… turns what a user has typed into a Change. It sends no request.
//  2. Change.Plan asks the cluster whether it would accept the change. Plan.Measure finds what would be lost.
//  3. Plan.Execute does what was planned, once.
//
// An entrance only collects input, shows the plan, and obtains the user's consent.
package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// Change is one administrative change. Its value survives encoding/json, because the console keeps it in a form between
// the preview and the confirmation.
type Change interface {
	// Plan changes nothing. It fails if there is nothing to show, such as for an unknown topic.
	Plan(ctx context.Context, c *client.Cluster) (*Plan, error)
}

// Report is what an entrance shows before or after a change.
type Report struct {
	// Lines say what will happen, or what has happened.
	Lines []string
	// Head and Rows are a table, which may lack a head. A head that ends in # has numbers in its column.
	Head []string
	Rows [][]string
	// Data is the report for programs, which get it as JSON.
	Data any
	// Pause is how long a quota makes this client wait before its next request.
	Pause time.Duration
}

// Refusal is the cluster's reason for refusing the change of one resource.
type Refusal struct {
	Name string
	Err  error
}

func (r Refusal) Error() string { return printable.Line(r.Name) + ": " + r.Err.Error() }

// Unwrap returns the reason.
func (r Refusal) Unwrap() error { return r.Err }

// Refusals returns the refusals that errors.Join has put into err. only says that it has no other error.
func Refusals(err error) (all []Refusal, only bool) {
	switch err := err.(type) {
	case Refusal:
		return []Refusal{err}, true
	case interface{ Unwrap() []error }:
		for _, part := range err.Unwrap() {
			refusals, only := Refusals(part)
			if !only {
				return nil, false
			}
			all = append(all, refusals...)
		}
		return all, true
	}
	return nil, false
}

// Plan is a change that the cluster has validated.
type Plan struct {
	Report
	// Exact is the change with everything resolved that depends on the time, a time zone or the cluster's state. It
	// has the type of the planned change. Nil stands for that change itself.
	Exact Change
	// Command has the arguments of chronik that make exactly this change, without --execute.
	Command []string
	// Basis is the state of the cluster on which the plan rests. A user who has seen the plan must see it again if
	// the basis has changed.
	Basis any

	// Warnings name what may be a mistake.
	Warnings []string
	// Losses say in figures what is deleted or put at risk. A plan with losses needs the user's consent.
	Losses []string
	// Unchecked says why the losses are not known. Such a plan needs consent too.
	Unchecked error
	// Idle says that the cluster is in the planned state already. Executing the plan does no harm.
	Idle bool
	// Final says that the change needs consent even without losses, because it can't be undone.
	Final bool
	// Refused has the reasons why the cluster would refuse the change, or parts of it.
	Refused error

	// measure fills in what only the showing of a plan needs. It may be nil.
	measure func(context.Context)
	// execute makes the parts that are not refused. It is nil if there are none.
	execute func(context.Context) (Report, error)
}

// Measure completes a plan with its figures, its losses and its basis. That reads more than the change itself may, so
// an entrance skips it if the user has consented in advance.
func (p *Plan) Measure(ctx context.Context) {
	if measure := p.measure; measure != nil {
		p.measure = nil
		measure(ctx)
	}
}

// NeedsConsent reports whether the user must have seen the plan, or passed a flag, before it is executed.
func (p *Plan) NeedsConsent() bool {
	return p.Final || p.measure != nil || len(p.Losses) > 0 || p.Unchecked != nil
}

// Executable reports whether Execute would change something.
func (p *Plan) Executable() bool { return p.execute != nil }

// Execute makes the parts of the change that are not refused. Its error includes Refused. A second call changes nothing.
func (p *Plan) Execute(ctx context.Context) (Report, error) {
	execute := p.execute
	if execute == nil {
		return Report{}, p.Refused
	}
	p.execute = nil

	done, err := execute(ctx)
	return done, errors.Join(p.Refused, err)
}

// CommandLine returns Command for a shell, or "" if there is none.
func (p *Plan) CommandLine() string {
	if len(p.Command) == 0 {
		return ""
	}

	words := []string{"chronik"}
	for _, argument := range p.Command {
		words = append(words, client.Quoted(argument))
	}
	if p.NeedsConsent() {
		words = append(words, "--execute")
	}
	return strings.Join(words, " ")
}

// refuse records that the cluster would refuse a part of the change.
func (p *Plan) refuse(err error) { p.Refused = errors.Join(p.Refused, err) }

// block records that the cluster would refuse the whole change, unless err is nil.
func (p *Plan) block(err error) {
	if err != nil {
		p.refuse(err)
		p.execute = nil
	}
}

// commandOn returns the arguments of a command on some names. It returns nil if a name would be taken for a flag.
func commandOn(command string, names []string, flags ...string) []string {
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		return nil
	}
	return slices.Concat(strings.Fields(command), names, flags)
}

// say adds a line to a report.
func (r *Report) say(format string, args ...any) {
	r.Lines = append(r.Lines, fmt.Sprintf(format, args...))
}

// row adds a row to a report's table.
func (r *Report) row(cells ...any) {
	row := make([]string, len(cells))
	for i, cell := range cells {
		row[i] = fmt.Sprint(cell)
	}
	r.Rows = append(r.Rows, row)
}

// measuring returns the context for a plan's figures. It leaves two thirds of the time to the change itself, because
// measuring may wait for a node that hangs.
func measuring(ctx context.Context, c *client.Cluster) (context.Context, context.CancelFunc) {
	left := c.Timeout
	if deadline, bounded := ctx.Deadline(); bounded {
		left = min(left, time.Until(deadline))
	}
	return context.WithTimeout(ctx, left/3)
}

// counted returns a number with its noun, such as "1 record" or "1,200 records".
func counted[N ~int | ~int32 | ~int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return humanize.Comma(int64(n)) + " " + noun + "s"
}
