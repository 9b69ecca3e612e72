// Package inputs takes a service's inputs to their streams. [Routes] gives each input the streams on which all instances
// agree, and [Queues] passes each stream its inputs in order. [InBinaryMode] gives all CloudEvents one form.
//
// The package knows neither the declarations of a service nor its decisions.
package inputs
