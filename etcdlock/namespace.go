package etcdlock

import (
	"cmp"
	"log/slog"
	"reflect"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// namespaceOf returns the prefix that package namespace adds to the keys of kv, or "". That package does not export it.
// Other wrappers are looked through if they embed the KV that they wrap.
func namespaceOf(kv clientv3.KV) (prefix string) {
	v := reflect.ValueOf(kv)
	for range 32 { // wrappers may form a cycle
		for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
			v = v.Elem()
		}
		if v.Kind() != reflect.Struct {
			break
		}
		t := v.Type()
		if f, ok := t.FieldByName("pfx"); ok && t.PkgPath() == "go.etcd.io/etcd/client/v3/namespace" {
			prefix = v.FieldByIndex(f.Index).String() + prefix
		}
		f, ok := t.FieldByName("KV")
		if !ok || len(f.Index) > 1 {
			break
		}
		v = v.Field(f.Index[0])
	}
	return prefix
}

// ignoredNamespace returns the client's namespace if the driver's keys are outside it.
//
// The driver does not adopt it: the keys select the locks, so an upgrade would then give them two holders.
func (d *Driver) ignoredNamespace() string {
	if ns := namespaceOf(d.client.KV); !strings.HasPrefix(d.opts.Prefix, ns) {
		return ns
	}
	return ""
}

const (
	namespaceWarning = "the client has a namespace, and pawl's keys are outside it: " +
		"a concurrency.Mutex on this client and pawl can hold the same name at once"
	namespaceRemedy = "begin Options.Prefix with the namespace, in all processes together"
)

func (d *Driver) warnAboutNamespace() {
	if ns := d.ignoredNamespace(); ns != "" {
		cmp.Or(d.opts.Logger, slog.Default()).Warn("etcdlock: "+namespaceWarning+": "+namespaceRemedy,
			"namespace", ns, "prefix", d.opts.Prefix)
	}
}
