// Package deploy decides whether a release of a program may start. It does no I/O.
//
// Each component keeps a [Description] of each of its releases in its checkpoint topic. [Compare]
// holds a new release against all of them, because the log has the events of all of them. The rule
// is that a stored name keeps its meaning: a release must read what earlier ones have written, and
// must not do their work again under another name, unless it declares that intent.
//
// Descriptions cannot tell what a release has stored, or what another fold makes of it. A finding that depends
// on that has a [Probe], whose matches the caller counts in the log. Only names and future events need rules without one.
package deploy
