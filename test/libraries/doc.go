// Package libraries is the root of the tests against libraries that pawl does not use itself: ORMs, web frameworks,
// migration tools, client-go, and the types of other libraries as results.
//
// They are one module outside the workspace, so that these libraries neither become requirements of another module nor
// raise its versions. "make test-NAME" runs the tests in the directory NAME. To run one package:
//
//	GOWORK=off go -C test/libraries test ./results
package libraries
