// Package endurance has the long run of `make endurance`, with logins, backup, tiering, gathering, a link,
// divided services and workers.
//
// Three secured nodes start with the previous release, and are upgraded under load. Then processes are
// killed, connections are cut and a node is replaced. At the end, all disks and the tier are deleted, and
// the backup is restored. The clients' journals and the audits decide, before and after the restore.
//
// The first node and one instance of each service are never killed, so that a leak has time to show.
package endurance
