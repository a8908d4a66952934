package health

// tally returns the live nodes that a majority of the cluster suspects, by ascending id. counted has those for
// which this node has seen the majority itself. degraded adds those that a peer has counted, and never exceeds
// a minority.
func (s *survey) tally() (counted, degraded []Finding) {
	for _, node := range s.nodes {
		if !s.runs(node) || len(degraded) == s.minority() {
			continue
		}
		var suspicions, confirmed []Finding
		for _, id := range s.nodes {
			r := s.reports[id]
			if r == nil || id == node {
				continue
			}
			if i := indexOf(r.suspected, node); i >= 0 {
				suspicions = append(suspicions, r.suspected[i])
			}
			if i := indexOf(r.degraded, node); i >= 0 {
				confirmed = append(confirmed, r.degraded[i])
			}
		}
		switch {
		case len(suspicions) >= s.majority():
			counted = append(counted, suspicions[0])
			degraded = append(degraded, suspicions[0])
		case len(confirmed) > 0:
			degraded = append(degraded, confirmed[0])
		}
	}
	return counted, degraded
}
