package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/pflag"
)

// consent is the flag --execute of commands whose effect can't be undone. At a terminal such a
// command only shows its planned changes, until the flag is given. In a script it acts without the
// flag, with a warning, because scripts that are older than the flag must go on working.
type consent struct {
	given bool // the flag was given, as true or false
	yes   bool
}

var _ pflag.Value = (*consent)(nil)

func (c *consent) String() string { return strconv.FormatBool(c.yes) }
func (c *consent) Type() string   { return "bool" }

// Set implements pflag.Value.
func (c *consent) Set(text string) (err error) {
	c.given = true
	c.yes, err = strconv.ParseBool(text)
	return err
}

const consentHelp = "This can't be undone. At a terminal the command only shows its plan, unless you pass --execute. " +
	"In a script it acts immediately, unless you pass --execute=false."

func (c *consent) flag(f *pflag.FlagSet) {
	f.VarPF(c, "execute", "", "apply the change; --execute=false is a dry run").NoOptDefVal = "true"
}

var errNotExecuted = errors.New("nothing was changed: --execute does it")

// mayAct reports whether a command may make its change. Otherwise it only shows the change.
func (s *session) mayAct(c *consent) bool {
	switch {
	case c.given:
		return c.yes
	case s.typed:
		return false
	}
	fmt.Fprintln(s.errs, "warning: this can't be undone. Scripts should give --execute; at a terminal the command only shows its plan without it")
	return true
}

// mayRisk is mayAct for a command that is often harmless. preview returns a sentence for each loss
// that the command would cause, which is printed as a warning. The error is errNotExecuted if the
// command must only show its plan. A script goes on even if the preview fails.
func (s *session) mayRisk(ctx context.Context, c *consent, preview func(context.Context) ([]string, error)) error {
	if c.yes {
		return nil
	}
	script := !c.given && !s.typed
	timeout := s.timeout
	if script {
		timeout /= 3 // The change itself needs the rest of the timeout.
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	losses, err := preview(ctx)
	for _, loss := range losses {
		s.warn(loss)
	}
	switch {
	case script && ctx.Err() != nil:
		s.warn("the check for data loss timed out")
	case script:
	case err != nil:
		return err
	case c.given || len(losses) > 0:
		return errNotExecuted
	}
	return nil
}

func (s *session) warn(text string) { fmt.Fprintln(s.errs, "warning: "+text) }

// typedByHand reports whether a person typed the command: its input is a terminal, and it leads its
// own process group. Interactive shells give each command a process group; the commands of a script
// that was started at a terminal share the script's.
func typedByHand(in io.Reader) bool {
	f, ok := in.(*os.File)
	return ok && leadsTerminal(f)
}
