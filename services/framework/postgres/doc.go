// Package postgres keeps a read model in PostgreSQL. The program declares the tables and the SQL for
// each event, and passes the model to framework.Main or framework.MainAll. docs/postgres.md is the manual.
//
// Each version of a model has the schema NAME_vN, with the program's tables and these:
//
//	stela_checkpoint  one row with the offsets; every writing transaction locks it first
//	stela_streams     the number of events of each stream, and whether it was erased
//	stela_parked      the parked events
//	stela_version     one row with a hash of the declarations, and when an instance last ran
//
// A schema is therefore complete by itself, and any consistent copy of it can catch up from the log.
// The schema NAME has views of the published version's tables, for other programs. Its table
// stela_grants has the grants that each view had last.
package postgres
