package grpcx

import (
	"reflect"
	"sync/atomic"
)

// A field finds a private field of type T by its name. It remembers the position in the last struct type that it has
// seen, because a search by name is too slow for every call. It is safe for concurrent use.
type field[T any] struct {
	name   string
	cached atomic.Pointer[position]
}

// A position says where a struct type has a field.
type position struct {
	owner   reflect.Type
	index   []int // nil if owner has no such field
	hasType bool  // a pointer to the field can be converted to *T
}

// opaque is the type argument of a field whose type is private too. Such a field only leads to further fields.
type opaque struct{}

// in returns the field of the struct that v holds or points to. The result is invalid if there is no such field.
func (f *field[T]) in(v reflect.Value) reflect.Value {
	found, _ := f.find(v)
	return found
}

// pointerIn is like in, but returns a pointer to the field, or nil if it is missing or has another type.
func (f *field[T]) pointerIn(v reflect.Value) *T {
	found, hasType := f.find(v)
	if !hasType || !found.CanAddr() {
		return nil
	}
	return (*T)(found.Addr().UnsafePointer())
}

func (f *field[T]) find(v reflect.Value) (found reflect.Value, hasType bool) {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.Kind() != reflect.Struct {
		return reflect.Value{}, false
	}
	at := f.cached.Load()
	if at == nil || at.owner != v.Type() {
		at = f.search(v.Type())
		f.cached.Store(at)
	}
	if at.index == nil {
		return reflect.Value{}, false
	}
	found, err := v.FieldByIndexErr(at.index) // fails behind an embedded nil pointer
	return found, err == nil && at.hasType
}

func (f *field[T]) search(owner reflect.Type) *position {
	found, ok := owner.FieldByName(f.name)
	if !ok {
		return &position{owner: owner}
	}
	return &position{owner: owner, index: found.Index, hasType: interchangeable(found.Type, reflect.TypeFor[T]())}
}

// interchangeable reports whether a and b are the same type, or interfaces with the same methods. Go allows a conversion
// between pointers to such types.
func interchangeable(a, b reflect.Type) bool {
	if a.Kind() == reflect.Interface && b.Kind() == reflect.Interface {
		return a.Implements(b) && b.Implements(a)
	}
	return a == b
}
