// Package balance chooses the provider for each call to a service (B10).
package balance
