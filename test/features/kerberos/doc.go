// Package kerberos tests GSSAPI with MIT's KDC, Java, librdkafka and Apache Kafka. make suite NAME=kerberos runs it.
//
// Each test starts its own KDCs on the loopback interface, with their files in a temporary directory. No program reads
// the machine's krb5.conf, or looks for a KDC in DNS. Nodes have the host name localhost, and 127.0.0.1 stands for another.
package kerberos
