package storeurl

// This file reads the two forms of a connection string of libpq and pgx. TestDSNsAreReadAsByTheirLibrary in
// sqllock/internal/location compares it with pgx, and lists the deliberate differences.
//
// Each form is rewritten as a URL for Parse:
//
//	host=db dbname=shop       fromKeywords, which reads each setting with cutSetting
//	postgres://app@db/shop    escapePostgres, with cutLogin and escapeParameter
//
// A typing mistake can move a password into a part that messages show, such as the host. So fromKeywords also checks the
// settings that it has read, with selectsPostgres and anyHasStrayPassword.

import (
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

var errKeywords = errors.New("this is neither a URL nor libpq's \"host=… dbname=…\"; " +
	"write only the URL, such as postgres://user@host:5432/database or redis://host:6379")

// fromKeywords converts a connection string such as "host=db dbname=shop", and reports whether s is one.
func fromKeywords(s string) (converted string, ok bool) {
	u := &URL{Scheme: "postgres", Params: url.Values{}}
	for s != "" {
		keyword, value, rest, ok := cutSetting(s)
		if !ok {
			return "", false
		}
		isPassword := keyword == "password" || keyword == "sslpassword"
		if !isPassword && strings.Contains(s[:len(s)-len(rest)], "://") { // a URL, which may have a password
			return "", false
		}
		u.Params.Set(keyword, value)
		s = rest
	}

	host := u.Params.Get("host")
	if !selectsPostgres(u.Params) || strings.Contains(host, ";") || anyHasStrayPassword(u.Params) {
		return "", false
	}

	u.User, u.Password, u.Path = u.Take("user"), u.Take("password"), "/"+u.Take("dbname")
	isEscapedSocket := strings.HasPrefix(strings.ToUpper(host), "%2F") // as in a URL; pgx would look it up as a name
	if isEscapedSocket || host != "" && !parameterHostPattern().MatchString(host) {
		u.Params.Del("host")
		u.Hosts = []string{strings.TrimSuffix(net.JoinHostPort(host, u.Take("port")), ":")}
	}
	return u.Encode(), true
}

// parameterHostPattern matches a host that stays a parameter: a socket, a list, or an address with an unescaped zone.
var parameterHostPattern = lazyregexp.New(`[/\\,@]|%([^2]|2[^5]|2$)`)

// selectsPostgres reports whether settings have a keyword of a connection, unlike a line such as DSN=… of an env file.
func selectsPostgres(settings url.Values) bool {
	if settings.Has("host") || settings.Has("dbname") || settings.Has("service") {
		return true
	}
	return slices.ContainsFunc([]string{"database", "user", "port", "sslmode"}, func(keyword string) bool {
		// Errors would show the password of "database=app:password@tcp(host)/shop" or "user=app;password=…".
		return settings.Has(keyword) && !strings.ContainsAny(settings.Get(keyword), ":;")
	})
}

// anyHasStrayPassword reports whether a password has become a part of a value that messages show. That follows a
// wrong separator, as in "user=app,password=…", or an empty value, as in "user= password=…".
func anyHasStrayPassword(settings url.Values) bool {
	for keyword := range settings {
		if hasStrayPassword(keyword, settings.Get(keyword)) {
			return true
		}
	}
	return false
}

// strayPasswordPattern matches a password after any separator, but not a setting such as "-c app.password=…" in options.
var strayPasswordPattern = lazyregexp.New(`(?i)(^|[^\w.-])(ssl)?password=`)

// hasStrayPassword reports whether the value of a setting that is not a password contains one.
func hasStrayPassword(keyword, value string) bool {
	switch keyword {
	case "password", "sslpassword":
		return false
	case "host", "port", "user", "dbname", "database":
		return strings.Contains(strings.ToLower(value), "password=")
	default:
		return strayPasswordPattern().MatchString(value)
	}
}

const whitespace = " \t\n\r\v\f"

var (
	// keywordPattern matches "keyword =" and captures the keyword. That is one of libpq, or the name of any setting of
	// the server, such as TimeZone or app.tenant.
	keywordPattern = lazyregexp.New(`^([\pL_][\pL\w$.]*)[\s\v]*=`)

	// quotedValuePattern matches a value in single quotes, and captures what is between them.
	quotedValuePattern = lazyregexp.New(`(?s)^'((?:[^'\\]|\\.)*)'`)

	// unquotedValuePattern captures a value up to the first whitespace that no backslash escapes.
	unquotedValuePattern = lazyregexp.New(`(?s)^((?:[^\s\v\\]|\\.)*)(?:[\s\v]|$)`)

	// escapePattern matches a backslash in a value, and captures the character that it escapes.
	escapePattern = lazyregexp.New(`(?s)\\(.)`)

	// quotedSettingPattern matches what follows an empty value in "password= dbname='shop'". libpq takes it for the
	// password, but pawl selects that database, and another reading would select other locks.
	quotedSettingPattern = lazyregexp.New(`^\s+[a-z_]+='`)
)

// cutSetting returns the first keyword of s, its value, and the settings that follow.
func cutSetting(s string) (keyword, value, rest string, ok bool) {
	m := keywordPattern().FindStringSubmatch(s)
	if m == nil {
		return "", "", "", false
	}
	keyword, s = m[1], s[len(m[0]):]

	isEmpty := quotedSettingPattern().MatchString(s)
	s = strings.TrimLeft(s, whitespace)
	if isEmpty {
		return keyword, "", s, true
	}

	valuePattern := unquotedValuePattern
	if strings.HasPrefix(s, "'") {
		valuePattern = quotedValuePattern
	}
	m = valuePattern().FindStringSubmatch(s)
	if m == nil {
		return "", "", "", false
	}
	value = escapePattern().ReplaceAllString(m[1], "$1")
	rest = strings.TrimLeft(s[len(m[0]):], whitespace)
	return keyword, value, rest, true
}

// escapePostgres rewrites what follows postgres:// so that Parse and pgx read it alike. It leaves alone what may be a
// piece of a password, which Parse then refuses.
func escapePostgres(s string) string {
	login, s := cutLogin(s)
	location, query, _ := strings.Cut(s, "?")

	var parameters []string
	if m := singleHostPattern().FindStringSubmatch(location); m != nil {
		switch host, port, path := m[1], m[2], m[3]; {
		case port == "":
			location = host + path
		case host == "" && !strings.Contains("&"+query, "&port="):
			location = path
			parameters = append(parameters, "port="+port)
		case host == "":
			location = path
		}
	}

	if query != "" {
		for parameter := range strings.SplitSeq(query, "&") {
			parameters = append(parameters, escapeParameter(parameter))
		}
	}
	if len(parameters) > 0 {
		location += "?" + strings.Join(parameters, "&")
	}
	return login + location
}

var (
	// loginPattern matches a login. It ends at the first @, as in libpq, unless more follow before a / ? or #.
	loginPattern = lazyregexp.New(`^([^/@]*(?:@[^/?#]*)?)@`)
	loginEscaper = strings.NewReplacer("@", "%40", "?", "%3F", "#", "%23")

	// singleHostPattern matches host:port/path, where the host or the port may be empty.
	singleHostPattern = lazyregexp.New(`^([^:/,]*|\[[^/,]*\]):(\d*)(/[^@]*)?$`)
)

// cutLogin returns the escaped login at the start of s with its @, or "", and the rest of s.
func cutLogin(s string) (login, rest string) {
	m := loginPattern().FindStringSubmatch(s)
	if m == nil {
		return "", s
	}

	login, rest = m[1], s[len(m[0]):]
	if _, query, _ := strings.Cut(login, "?"); strings.Contains(query, "=") { // host?user=app@server
		return "", s
	}
	return loginEscaper.Replace(login) + "@", rest
}

// parametersWithAt may have an unescaped @ in their values. Any other @ after the host is taken for the end of a login,
// as in postgres://app:12/pass?wo=rd@host. A password is unlikely to contain one of these names between ? and =.
var parametersWithAt = []string{"user", "password", "role", "host", "options", "application_name", "ApplicationName",
	"krbspn", "passfile", "servicefile", "sslcert", "sslkey", "sslpassword", "sslrootcert"}

// escapeParameter escapes the value in name=value.
func escapeParameter(parameter string) string {
	name, value, ok := strings.Cut(parameter, "=")
	if !ok {
		return parameter
	}
	if slices.Contains(parametersWithAt, name) {
		value = strings.ReplaceAll(value, "@", "%40")
	}
	if !strings.Contains(value, "=") { // not user=app;password=…
		value = strings.ReplaceAll(value, ";", "%3B")
	}
	return name + "=" + value
}
