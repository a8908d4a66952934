package health

// tally returns the live nodes that a majority of the cluster suspects, by ascending id. counted has those for
// which this node has seen the majority itself. degraded adds those that a peer has counted, and never exceeds
// a minority.
func (s *survey) tally() (counted, sick []Finding) {
	for _, node := range s.nodes {
		if !s.runs(node) || len(sick) == s.minority() {
			continue
		}
		var accusations, verdicts []Finding
		for _, id := range s.nodes {
			r := s.reports[id]
			if r == nil || id == node {
				continue
			}
			if i := indexOf(r.accused, node); i >= 0 {
				accusations = append(accusations, r.accused[i])
			}
			if i := indexOf(r.sick, node); i >= 0 {
				verdicts = append(verdicts, r.sick[i])
			}
		}
		switch {
		case len(accusations) >= s.majority():
			counted = append(counted, accusations[0])
			sick = append(sick, accusations[0])
		case len(verdicts) > 0:
			sick = append(sick, verdicts[0])
		}
	}
	return counted, sick
}
