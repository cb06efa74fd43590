package analyzer

import (
	"go/ast"
	"go/constant"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// verb is what a Redis command does to its key.
type verb int

const (
	other verb = iota
	setNX
	get
	del
	expire
	safeRelease // a script that deletes, or a function that is named as a release and whose body is not known
)

// command is a call that sends a Redis command.
type command struct {
	verb verb
	key  key
	call *ast.CallExpr

	wrapsClient bool     // call is of a function of the package that sends the same command through a client
	script      bool     // it runs Lua
	noExpiry    bool     // setNX: the key is known to get no TTL
	nilIfHeld   bool     // setNX: the reply is nil, not false, if the key exists
	onlyFirst   bool     // expire: it has the option NX, so it extends nothing
	ttl         ast.Expr // setNX, expire: the argument of type time.Duration, if there is one

	// A command that is sent by another function of the package: call calls that function.
	helper *function
	origin *command
}

func isGoRedis(path string) bool {
	return inModule(path, "github.com/redis/go-redis", "github.com/go-redis/redis") ||
		strings.HasPrefix(path, "gopkg.in/redis.")
}

func isRueidis(path string) bool {
	return inModule(path, "github.com/redis/rueidis", "github.com/valkey-io/valkey-go")
}

func isRedigo(path string) bool {
	return inModule(path, "github.com/gomodule/redigo", "github.com/garyburd/redigo")
}

func isClient(path string) bool { return isGoRedis(path) || isRueidis(path) || isRedigo(path) }

// commandOf recognises the Redis command that call sends. It returns nil for any other call.
func (c *checker) commandOf(f *function, call *ast.CallExpr) *command {
	callee := f.callee(call)
	if callee == nil {
		return nil
	}
	cmd := &command{call: call}
	path, name := pathOf(callee), callee.Name()
	switch {
	case isRueidis(path) && name == "Build":
		cmd.fromBuilder(f)
	case isClient(path) && slices.Contains([]string{"Do", "DoContext", "Send"}, name) && !isScript(callee):
		cmd.fromWords(f, f.arguments(call))
	case isClient(path) && isScript(callee) || strings.HasPrefix(name, "Eval"):
		cmd.fromScript(f, c.scriptSource(f, call))
	case isGoRedis(path) && name == "SetArgs":
		cmd.fromSetArgs(f)
	case !isStandard(path):
		cmd.fromMethod(f, name)
	}
	if cmd.verb == other || cmd.key == "" {
		return nil
	}
	if setNXName.MatchString(name) && !isClient(path) && c.isInMemory(callee) {
		return nil
	}
	return cmd
}

func isStandard(path string) bool {
	return slices.Contains([]string{"", "os", "sync", "syscall", "net/http", "net/url", "net/textproto"}, path)
}

func isScript(callee *types.Func) bool {
	if recv := callee.Signature().Recv(); recv != nil {
		if t := typeName(recv.Type()); t != nil {
			return t.Name() == "Script" || t.Name() == "Lua"
		}
	}
	return false
}

// Names of methods, in the clients and in the wrappers that programs put around them.
var (
	setNXName   = regexp.MustCompile(`(?i)^(redis|cache)?(setnx(ex)?|setifnotexists?|setifabsent)(ctx|with\w+)?$`)
	getName     = regexp.MustCompile(`(?i)^(redis|cache)?get(string)?(ctx)?$`)
	delName     = regexp.MustCompile(`(?i)^(redis|cache)?(del|delete|unlink)(keys?)?(ctx)?$`)
	expireName  = regexp.MustCompile(`(?i)^(redis|cache)?p?expire(at)?(ctx)?$`)
	releaseName = regexp.MustCompile(`(?i)unlock|release|compareanddel`)
)

// fromMethod recognises client.SetNX(ctx, key, value, ttl) and the like. The key is the first string argument.
func (cmd *command) fromMethod(f *function, name string) {
	switch {
	case setNXName.MatchString(name):
		cmd.verb = setNX
	case getName.MatchString(name):
		cmd.verb = get
	case delName.MatchString(name):
		cmd.verb = del
	case expireName.MatchString(name):
		cmd.verb = expire
	case releaseName.MatchString(name):
		cmd.verb = safeRelease
	default:
		return
	}
	for _, arg := range cmd.call.Args {
		t := f.info.TypeOf(arg)
		if s, ok := t.(*types.Slice); ok { // Del(ctx, keys...)
			t = s.Elem()
		}
		if cmd.key == "" && isBasic(t, types.IsString) {
			cmd.key = f.keyOf(arg)
		} else if isType(t, "time", "Duration") {
			cmd.ttl = arg
		}
	}
	if cmd.verb == setNX && cmd.ttl != nil {
		v := f.info.Types[cmd.ttl].Value
		cmd.noExpiry = v != nil && constant.Sign(v) <= 0
	}
}

// fromWords recognises conn.Do("SET", key, value, "NX"). A nil argument stands for any number of unknown ones.
func (cmd *command) fromWords(f *function, args []ast.Expr) {
	for len(args) > 0 && args[0] != nil && !isBasic(f.info.TypeOf(args[0]), types.IsString) {
		args = args[1:] // a context or a connection
	}
	if len(args) < 2 || args[0] == nil || args[1] == nil {
		return
	}
	var words []string
	for _, arg := range args {
		word := ""
		if arg != nil {
			word = strings.ToUpper(f.text(arg))
		}
		words = append(words, word)
	}
	cmd.key = f.keyOf(args[1])
	cmd.fromName(words[0], words[min(3, len(words)):])
}

// fromName recognises a command by its name and options, in upper case. An option that is not constant is "".
func (cmd *command) fromName(name string, options []string) {
	switch name {
	case "SETNX":
		cmd.verb, cmd.noExpiry = setNX, true
	case "SET":
		if slices.Contains(options, "NX") && !slices.Contains(options, "GET") {
			cmd.verb, cmd.nilIfHeld = setNX, true
			cmd.noExpiry = len(options) == 1
		}
	case "GET":
		cmd.verb = get
	case "DEL", "UNLINK":
		cmd.verb = del
	case "EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT":
		cmd.verb = expire
		cmd.onlyFirst = slices.Contains(options, "NX")
	}
}

// fromBuilder recognises client.B().Set().Key(key).Value(value).Nx().Build().
func (cmd *command) fromBuilder(f *function) {
	var words []string
	for call, ok := cmd.call, true; ok; {
		method, isMethod := call.Fun.(*ast.SelectorExpr)
		if !isMethod || method.Sel.Name == "B" {
			break
		}
		switch name := method.Sel.Name; {
		case name == "Key" && len(call.Args) > 0:
			cmd.key = f.keyOf(call.Args[0])
		case name != "Value" && name != "Build":
			words = slices.Insert(words, 0, strings.ToUpper(name))
		}
		call, ok = f.resolve(method.X).(*ast.CallExpr)
		if len(words) > 8 { // a variable that is built from itself
			return
		}
	}
	if len(words) > 0 {
		cmd.fromName(words[0], words[1:])
	}
	for _, send := range f.calls { // the reply is that of client.Do(ctx, command)
		callee := f.callee(send)
		if callee != nil && isRueidis(pathOf(callee)) && callee.Name() == "Do" && len(send.Args) == 2 &&
			f.resolve(send.Args[1]) == cmd.call {
			cmd.call = send
			return
		}
	}
}

// fromSetArgs recognises client.SetArgs(ctx, key, value, redis.SetArgs{Mode: "NX"}).
func (cmd *command) fromSetArgs(f *function) {
	args := cmd.call.Args
	if len(args) != 4 {
		return
	}
	literal, ok := f.resolve(args[3]).(*ast.CompositeLit)
	if !ok {
		return
	}
	var options []string
	for _, element := range literal.Elts {
		if kv, ok := element.(*ast.KeyValueExpr); ok {
			option := types.ExprString(kv.Key)
			if option == "Mode" {
				option = f.text(kv.Value)
			}
			options = append(options, strings.ToUpper(option))
		}
	}
	cmd.key = f.keyOf(args[1])
	cmd.fromName("SET", options)
}

var (
	scriptSetsNX  = regexp.MustCompile(`(?i)['"](set)?nx['"]`)
	scriptDeletes = regexp.MustCompile(`(?i)['"](del|unlink)['"]`)
)

// fromScript recognises a Lua script that acquires or releases its first key.
func (cmd *command) fromScript(f *function, source string) {
	cmd.script = true
	switch {
	case scriptDeletes.MatchString(source):
		cmd.verb = safeRelease
	case scriptSetsNX.MatchString(source):
		cmd.verb = setNX
	}
	for _, arg := range cmd.call.Args {
		t := f.info.TypeOf(arg)
		if s, ok := t.Underlying().(*types.Slice); ok {
			t = s.Elem()
		}
		if isBasic(t, types.IsString) && f.text(arg) != source {
			cmd.key = f.keyOf(arg)
			return
		}
	}
}

// scriptSource returns the Lua that call runs, or "": an argument of call, or of the call that created the script.
func (c *checker) scriptSource(f *function, call *ast.CallExpr) string {
	candidates := slices.Clone(call.Args)
	if method, ok := call.Fun.(*ast.SelectorExpr); ok {
		if created, ok := c.initialValue(f, method.X).(*ast.CallExpr); ok {
			candidates = append(candidates, created.Args...)
		}
	}
	for _, e := range candidates {
		if source := f.text(c.initialValue(f, e)); strings.Contains(source, "redis.") {
			return source
		}
	}
	return ""
}

// initialValue is f.resolve that also knows the variables of the package.
func (c *checker) initialValue(f *function, e ast.Expr) ast.Expr {
	v := f.variable(e)
	for _, init := range c.TypesInfo.InitOrder {
		if len(init.Lhs) == 1 && init.Lhs[0] == v {
			return init.Rhs
		}
	}
	return f.resolve(e)
}
