// Package testkit groups the support code for tests that needs neither the log nor the server: virtual
// time, faulty disks, ports and tokens. Only tests and the packages in tests/ may import those below it.
package testkit
