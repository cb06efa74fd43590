package sqlerr

import "slices"

// TooManyConnections reports whether a server has refused a new connection because it, or this user, has too many.
func TooManyConnections(err error) bool {
	const tooManyConnections = "53300"
	const ofServer, ofAnyUser, ofThisUser = 1040, 1203, 1226
	c := Of(err)
	return c.SQLState == tooManyConnections || slices.Contains([]int{ofServer, ofAnyUser, ofThisUser}, c.MySQL)
}
