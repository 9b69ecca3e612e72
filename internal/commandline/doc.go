// Package commandline holds what the programs in cmd and the services built on services/framework
// must do alike: reading secrets from files, and writing logs and JSON. It knows no flag library,
// because cmd uses cobra and the framework uses the standard flag package.
package commandline
