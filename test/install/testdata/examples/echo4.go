package main

import (
	"log"
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency/echo4idempotency"
)

func authenticate(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		c.Set("account", "ann")
		return next(c)
	}
}

func createOrder(c echo.Context) error { return c.String(http.StatusCreated, newOrder()) }

func routes(locks *pawl.Client) http.Handler {
	e := echo.New()
	// EXAMPLE
	return e
}
