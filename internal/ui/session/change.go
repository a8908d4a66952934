package session

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// Make plans a change and executes it. It only shows the plan for a dry run, and if the plan needs a consent that the
// user has not given. Commands that can lose nothing pass the zero Consent.
func (s *Session) Make(ctx context.Context, c change.Change, consent Consent) error {
	plan, err := c.Plan(ctx, s.Cluster)
	if err != nil {
		return err
	}
	return s.Carry(ctx, plan, consent)
}

// Carry is Make for a change that is already planned.
func (s *Session) Carry(ctx context.Context, plan *change.Plan, consent Consent) error {
	if !consent.Yes || consent.Dry {
		plan.Measure(ctx)
	}
	for _, warning := range plan.Warnings {
		s.Warn(warning)
	}

	executes := consent.Yes || !consent.Given && !plan.NeedsConsent()
	changesNothing := !plan.Executable() && plan.Refused == nil // The plan says why.
	if executes && !consent.Dry && !changesNothing {
		done, err := plan.Execute(ctx)
		return errors.Join(s.show(done), err)
	}

	for _, loss := range plan.Losses {
		s.Warn(loss)
	}
	err := errors.Join(s.show(plan.Report), plan.Refused)
	switch {
	case !plan.Executable():
		return err
	case consent.Dry:
		if plan.Unchecked != nil {
			s.Warn(fmt.Sprint("the check for data loss failed: ", plan.Unchecked))
		}
		if err == nil {
			fmt.Fprintln(s.Errs, "this was a dry run: the cluster would accept the change")
		}
		return err
	case plan.Unchecked != nil:
		const skip = "nothing was changed, because the check for losses has failed: --execute skips it"
		return errors.Join(err, plan.Unchecked, errors.New(skip))
	}
	return errors.Join(err, ErrNotExecuted)
}

// show prints a report's lines to standard error, and its table or its JSON to standard output.
func (s *Session) show(r change.Report) error {
	for _, line := range r.Lines {
		fmt.Fprintln(s.Errs, printable.Line(line))
	}
	if r.Data == nil && s.Output == "json" {
		return nil
	}

	return s.Print(r.Data, func() {
		if len(r.Head) == 0 || len(r.Rows) == 0 {
			for _, row := range r.Rows {
				fmt.Fprintln(s.Out, printable.Line(strings.Join(row, " ")))
			}
			return
		}

		var heads []string
		for _, head := range r.Head {
			heads = append(heads, strings.ReplaceAll(strings.TrimSuffix(head, "#"), " ", "-"))
		}
		s.Table(strings.ToUpper(strings.Join(heads, " ")), r.Rows)
	})
}
