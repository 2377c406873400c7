package wiretest

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding"
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
)

// Fill returns a T in which every exported field has a distinct non-zero value; booleans are true.
//
// A value depends on the field's path and kind, but not on its position or on the name of any
// type. So two fields that trade places take their values along and change the encoding, whereas
// a type that is renamed or moved to another package does not.
func Fill[T any]() T {
	v, _ := fill[T]("")
	return v
}

// fill is Fill, except that the boolean at the path falseAt stays false.
func fill[T any](falseAt string) (v T, f *filler) {
	f = &filler{falseAt: falseAt, used: map[uint64]bool{}, entered: map[reflect.Type]bool{}}
	f.set(reflect.ValueOf(&v).Elem(), "")
	return v, f
}

type field struct{ path, kind string }

type filler struct {
	falseAt string
	used    map[uint64]bool       // the numbers that were handed out
	entered map[reflect.Type]bool // the pointer types on the current path, to end recursion

	// fields and booleans list what was set, in the order of declaration. They cover only the
	// first element of a slice.
	fields   []field
	booleans []string
}

// number returns an unused number of exactly so many bits, so that it needs the width of its type.
func (f *filler) number(seed string, bits int) uint64 {
	for sum := sha256.Sum256([]byte(seed)); ; sum = sha256.Sum256(sum[:]) {
		n := binary.BigEndian.Uint64(sum[:])>>(64-bits) | 1<<(bits-1)
		if !f.used[n] {
			f.used[n] = true
			return n
		}
	}
}

// maxBits keeps a 64-bit number within the range of a register's timestamps.
const maxBits = 48

func (f *filler) set(v reflect.Value, path string) {
	t := v.Type()
	kind := t.Kind().String()
	seed := path + " " + kind
	first := !strings.Contains(path, "[1]")
	switch {
	case t.String() == "ring.ID": // Its only field is private.
		kind = "node ID"
		sum := sha512.Sum384([]byte(path))
		if err := v.Addr().Interface().(encoding.BinaryUnmarshaler).UnmarshalBinary(sum[:]); err != nil {
			panic(err)
		}
	case t.Kind() == reflect.Bool:
		v.SetBool(path == "" || path != f.falseAt)
		if first {
			f.booleans = append(f.booleans, path)
		}
	case v.CanInt():
		v.SetInt(int64(f.number(seed, min(t.Bits()-1, maxBits))))
	case v.CanUint():
		v.SetUint(f.number(seed, min(t.Bits(), maxBits)))
	case v.CanFloat():
		v.SetFloat(float64(f.number(seed, 20)) + 0.5)
	case t.Kind() == reflect.String:
		v.SetString(fmt.Sprintf("%x", f.number(seed, 24)))
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		kind = "bytes"
		v.SetBytes(binary.BigEndian.AppendUint32(nil, uint32(f.number(seed, 32))))
	default:
		f.setComposite(v, path)
		return
	}
	if first {
		f.fields = append(f.fields, field{path, kind})
	}
}

func (f *filler) setComposite(v reflect.Value, path string) {
	switch t := v.Type(); t.Kind() {
	case reflect.Struct:
		for i := range t.NumField() {
			if t.Field(i).IsExported() {
				f.set(v.Field(i), path+"."+t.Field(i).Name)
			}
		}
	case reflect.Pointer:
		if !f.entered[t] {
			f.entered[t] = true
			v.Set(reflect.New(t.Elem()))
			f.set(v.Elem(), path)
			delete(f.entered, t)
		}
	case reflect.Slice, reflect.Array:
		if t.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(t, 2, 2))
		}
		for i := range v.Len() {
			f.set(v.Index(i), fmt.Sprintf("%s[%d]", path, i))
		}
	case reflect.Map:
		// A map gets one entry, because an encoder may write several in any order.
		key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		f.set(key, path+"[key]")
		f.set(value, path+"[value]")
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(key, value)
	default:
		panic(fmt.Sprintf("wiretest: cannot fill %s of type %s", path, t))
	}
}
