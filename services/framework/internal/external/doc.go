// Package external is the contract between the framework, which reads and decodes the log, and a
// database that all instances of a read model share. It keeps the database's driver out of the
// services that do not use it.
package external
