package cli

import (
	"errors"

	"github.com/chronik-go/chronik/internal/ui/client"
)

func (s *session) showAlter(rows []client.Alteration) error {
	value := func(v *string) string {
		if v == nil {
			return "(default)"
		}
		return client.OrDash(*v)
	}
	return errors.Join(s.print(rows, func() {
		var lines [][]string
		heads := ""
		for _, r := range rows {
			note := "-"
			if r.Loses {
				note = "records"
			}
			line, head := []string{r.Config, value(r.From), value(r.To), note}, "CONFIG FROM TO DELETES"
			if r.Topic != "" {
				line, head = append([]string{r.Topic}, line...), "TOPIC "+head
			}
			lines, heads = append(lines, line), head
		}
		s.table(heads, lines)
	}), errNotExecuted)
}
