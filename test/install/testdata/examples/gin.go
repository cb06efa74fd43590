package main

import (
	"log"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency/ginidempotency"
)

func authenticate(c *gin.Context) { c.Set("account", "ann") }
func createOrder(c *gin.Context)  { c.String(http.StatusCreated, newOrder()) }

func routes(locks *pawl.Client) http.Handler {
	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	// EXAMPLE
	return router
}
