// Package spec tests package pawl through its public API, in fake time.
package spec
