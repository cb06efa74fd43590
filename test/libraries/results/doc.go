// Package results tests Once and OnceInTx with the types of real libraries as their results.
package results
