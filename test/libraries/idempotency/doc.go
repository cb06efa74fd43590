// Package frameworks tests package idempotency with the frameworks that need no module of their own: net/http, chi,
// and echo through its WrapMiddleware. It also locks the path parameters of Fiber.
package frameworks
