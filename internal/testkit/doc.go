// Package testkit groups the support code for tests: virtual time, faulty disks, clusters, ports,
// tokens and buckets. Only tests and the simulation may import the packages below it.
package testkit
