// Package version has the version of this source tree.
package version

// Number is the version that the programs print and the packages carry. It is in the source, so a
// build needs no tag. After changing it, run `make docs`, which copies it to the chart and the clients.
const Number = "0.9.0"
