// Package frameworks has the adapters that put the middleware of package idempotency into gin and echo. Copy the file
// for your framework. The tests send the same requests through net/http, chi, gin and echo. They also lock the path
// parameters of Fiber.
package frameworks
