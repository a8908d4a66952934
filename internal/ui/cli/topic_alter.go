package cli

import (
	"cmp"
	"context"
	"errors"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

const alterHelp = "The command only shows such a change, unless you pass --execute."

// mayAlter returns an error if the config changes that preview returns must not be sent. With
// --dry-run it only notes their losses.
func mayAlter(ctx context.Context, s *session.Session, e *edits, preview func(context.Context) ([]client.Alteration, error)) error {
	if e.dry {
		ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout/3) // The validation needs the rest of the timeout.
		defer cancel()
		rows, err := preview(ctx)
		s.WarnUnchecked(ctx, err)
		for _, loss := range lossesIn(rows) {
			s.Note(loss)
		}
		return nil
	}
	var rows []client.Alteration
	err := s.MayRisk(ctx, &e.do, func(ctx context.Context) (_ []string, err error) {
		rows, err = preview(ctx)
		return lossesIn(rows), err
	})
	if errors.Is(err, session.ErrNotExecuted) {
		return showAlter(s, rows)
	}
	return err
}

func lossesIn(rows []client.Alteration) (losses []string) {
	for _, r := range rows {
		if r.Loses {
			losses = append(losses, cmp.Or(r.Topic, r.Config)+": "+r.Why)
		}
	}
	return losses
}

func showAlter(s *session.Session, rows []client.Alteration) error {
	value := func(v *string) string {
		if v == nil {
			return "(default)"
		}
		return client.OrDash(*v)
	}
	return errors.Join(s.Print(rows, func() {
		var lines [][]string
		heads := ""
		for _, r := range rows {
			line, head := []string{r.Config, value(r.From), value(r.To), client.OrDash(r.What)}, "CONFIG FROM TO DELETES"
			if r.Topic != "" {
				line, head = append([]string{r.Topic}, line...), "TOPIC "+head
			}
			lines, heads = append(lines, line), head
		}
		s.Table(heads, lines)
	}), session.ErrNotExecuted)
}
