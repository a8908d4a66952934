// Package clusterfile manages a cluster's topics, policies, configs, users, ACLs and quotas declaratively, from
// YAML files.
//
// Parse reads the files, Cluster.Read reads the cluster, and Diff compares the two without I/O. The
// resulting Plan is then validated and executed. Export writes a file that matches the cluster.
//
// A step is one request of a plan, and phases determine the order of the steps. To prune is to remove from the cluster
// what the file does not list. A loss is data that a config change would delete, as package dataloss defines it. A
// topic's own configs are its overrides, and the defaults are the broker configs that it otherwise inherits. A move is
// a partition reassignment, and a job is a record that a share group consumes.
package clusterfile

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// The sections of a file.
const (
	clusterSection  = "cluster"
	policiesSection = "policies"
	topicsSection   = "topics"
	groupsSection   = "groups"
	usersSection    = "users"
	aclsSection     = "acls"
	quotasSection   = "quotas"
)

var sections = []string{clusterSection, policiesSection, topicsSection, groupsSection, usersSection, aclsSection, quotasSection}

// File is the content of one or more files.
type File struct {
	// sections has the sections that are present. The others are neither compared nor pruned.
	sections map[string]location
	cluster  configured
	policies []topicPolicy
	topics   []topic
	groups   []configured
	users    []user
	acls     []acl
	quotas   []quota
	notes    []string
}

func (f *File) has(section string) bool {
	_, ok := f.sections[section]
	return ok
}

// location is a line of a file, as FILE:LINE.
type location string

func (p location) errorf(format string, args ...any) error {
	return fmt.Errorf("%s: %w", p, fmt.Errorf(format, args...))
}

// configured is a topic, a group or the cluster, with its configs in Kafka's units.
type configured struct {
	at      location
	name    string
	configs map[string]string
}

type topic struct {
	configured
	partitions, replicas int // 0 accepts any number.
}

type user struct {
	at       location
	name     string
	password string // Without one, the user must exist and keeps its password.
}

type acl struct {
	at location
	auth.ACL
}

type quota struct {
	at location
	client.Quota
}

// resourceKeys has the key that names each type of resource in an ACL.
var resourceKeys = map[auth.ResourceType]string{
	auth.Topic: "topic", auth.Group: "group", auth.Cluster: "cluster", auth.TransactionalID: "transactional-id",
	auth.DelegationToken: "delegation-token", auth.UserResource: "user-resource",
}

// entityName identifies an entity.
func entityName(e client.Entity) string {
	text := "of"
	for _, kind := range client.EntityTypes {
		if name, has := e[kind]; has && name == nil {
			text += " " + kind + " " + client.DefaultName
		} else if has {
			text += " " + kind + " " + printable.Quote(*name)
		}
	}
	return text
}
