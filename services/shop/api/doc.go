// Package api has what the order services exchange over HTTP. A service imports it instead of the
// service that it calls, so that each one builds without the others.
//
// This package is part of Stela's implementation, and its API may change in any release.
package api
