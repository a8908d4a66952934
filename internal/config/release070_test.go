package config

// This file has the rule by which release 0.7.0 has fitted its limits to a machine. It shares no code or constant with
// the current rule, and must never change.

// settings070 has the settings that the rule depends on. A limit of 0 is not set.
type settings070 struct {
	Machine
	peers                   int64 // other nodes
	bucket, apis, ssoGroups bool
	limits070
}

// limits070 has limits in bytes, or as counts.
type limits070 struct {
	requests, frame, cache, remote, connections, perAddr, openFiles int64
	// These have no flags.
	fetch, responses, decoded, inflate, peer, keys, groups, producers, peerConnections, extents int64
}

// fit070 returns the limits of release 0.7.0, and whether it starts.
func fit070(s settings070) (l limits070, starts bool) {
	l = s.limits070
	if !l.fitMemory(s) || !l.fitFiles(s) {
		return l, false
	}
	if l.perAddr == 0 {
		l.perAddr = min(2000, l.connections)
	}
	return l, true
}

func (l *limits070) fitMemory(s settings070) bool {
	const mib = 1 << 20
	total := s.Memory
	choose := func(limit *int64, usual, share int64) {
		if *limit == 0 {
			*limit = min(usual, share&^1023)
		}
	}

	keys, connections, producers := total/8, total/10, total/16
	if total < 1<<30 {
		keys, connections, producers = total/32, total/13, total/32
	}
	choose(&l.requests, 48*mib, total/12)
	choose(&l.frame, 100*mib, max(total/12, 17*mib))
	choose(&l.cache, 32*mib, total/16)
	choose(&l.fetch, 48*mib, total/12)
	choose(&l.decoded, 32*mib, total/20)
	choose(&l.responses, 32*mib, total/20)
	choose(&l.inflate, 160*mib, max(total/16, 20*mib))
	choose(&l.keys, 128*mib, keys)
	choose(&l.groups, 128*mib, total/32)
	choose(&l.producers, 256*mib, producers)
	if s.bucket {
		choose(&l.remote, 256*mib, max((total-256*mib)/10, 8*mib))
	}
	if s.peers > 0 {
		choose(&l.peer, 128*mib, max(total/12/s.peers, 4*mib))
	}

	var headers int64
	if s.ssoGroups {
		headers = min(total/32/(192<<10), 128) * (192 << 10)
	}
	if l.connections == 0 {
		l.connections = min(10_000, (connections-headers)/(40<<10))
	}

	free := total - (56*mib + l.requests + l.frame + l.cache + l.fetch + l.responses + l.decoded + l.remote + l.inflate +
		l.keys + l.groups + l.producers + headers + l.peer*s.peers + l.connections*(40<<10))
	if free < 0 {
		inflate := max(l.inflate-20*mib, 0)
		spare := inflate + max(l.producers-16*mib, 0)
		if -free > spare {
			return false
		}
		fromInflate := -free * inflate / spare
		l.inflate -= fromInflate
		l.producers -= -free - fromInflate
		return true
	}

	if total > 4<<30 {
		more := min(total/32-l.groups, free)
		l.groups += more
		l.producers += min(total/16-l.producers, free-more)
	}
	return true
}

func (l *limits070) fitFiles(s settings070) bool {
	free := func() int64 {
		need := 128 + 128 + l.openFiles*5/4 + 16 + l.extents - 32 + l.connections
		if s.peers > 0 {
			need += l.peerConnections + 2*s.peers + (l.peerConnections-256)/4
		}
		if s.apis {
			need += 1024 + 4096
		}
		return s.Files - need
	}

	if l.openFiles == 0 {
		l.openFiles = min(1024, s.Files/4)
	}
	l.extents = 32
	l.peerConnections = 256
	l.peerConnections = min(256+max(free(), 0)/5*4, 1200)
	l.extents = min(32+max(free(), 0)/4, 4096)
	if s.openFiles == 0 {
		l.openFiles = min(l.openFiles+max(free()/5*4, 0), 32<<10)
	}

	if free() < 0 && s.connections == 0 && l.connections+free() >= 64 {
		l.connections += free()
	}
	return free() >= 0
}
