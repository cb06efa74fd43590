package etcdlock

import (
	"reflect"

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

// outsideNamespace is the error for a prefix that does not begin with the client's namespace.
//
// The driver does not adopt the namespace: the keys select the locks, so an upgrade would then give them two holders.
func outsideNamespace(namespace string) error {
	return invalid("the client has the namespace %q, and the locks would be outside it, where all namespaces share them: "+
		"begin Options.Prefix with the namespace, in all processes together. To keep the locks and results that are in "+
		"use, call Open or pass a client without a namespace", namespace)
}
