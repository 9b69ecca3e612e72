// Package shop tests the example shop as a whole: its services together, on a node in the test's process.
package shop
