package cmdkit

import (
	"strings"

	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

// NameOperand returns a name as the last operand of a proposed command.
func NameOperand(name string) string {
	if hasLogin(name) { // Masked, it would be another name.
		return `"${LOCK_NAME:?set it to the name, which is not shown because it has a password}"`
	}
	if strings.HasPrefix(name, "-") {
		return "-- " + watch.Quote(name)
	}
	return watch.Quote(name)
}

// PasswordNote says where a proposed command gets the password, which it leaves out of the URL.
func PasswordNote(t Target) string {
	u, err := storeurl.Parse(t.URL)
	if err == nil && u.Password != "" {
		return " with the password in PAWL_PASSWORD"
	}
	return ""
}
