package node

import (
	"math"
	"reflect"
	"testing"
	"time"
)

func TestEveryConfigFieldHasASetting(t *testing.T) {
	var c Config
	rows, names := map[any]int{&c.Demo: 1, &c.Throwaway: 1, &c.Version: 1}, map[string]bool{} // the program sets these
	for _, s := range c.Settings() {
		if names[s.Name] {
			t.Errorf("two settings are named %s", s.Name)
		}
		names[s.Name] = true
		rows[s.Field]++
	}
	var checkFields func(path string, v reflect.Value)
	checkFields = func(path string, v reflect.Value) {
		for field, value := range v.Fields() {
			switch kind := value.Kind(); {
			case !field.IsExported(), kind == reflect.Pointer, kind == reflect.Func, kind == reflect.Interface:
			case kind == reflect.Struct:
				checkFields(path+"."+field.Name, value)
			case rows[value.Addr().Interface()] != 1:
				t.Errorf("%s.%s needs exactly one row in Config.Settings, in internal/node/config_settings.go", path, field.Name)
			}
		}
	}
	checkFields("Config", reflect.ValueOf(&c).Elem())
}

func TestRangeErrorsNameTheBounds(t *testing.T) {
	c := Config{NodeID: "n1", DataDir: t.TempDir(), TimeoutMultiplier: math.NaN(), MaxBody: 1023, EventAge: time.Second, MaxWatches: 1_000_001}
	const want = `raft-multiplier NaN: want 0.5 to 50
max-body 1023: want 1024 to 67108864 bytes
event-age 1s: want at least 1m
max-watches 1000001: want 1 to 1,000,000`
	if err := CheckConfig(c); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	c.TimeoutMultiplier, c.MaxBody, c.EventAge, c.MaxWatches = 0.5, 1024, time.Minute, 1_000_000
	if err := CheckConfig(c); err != nil {
		t.Errorf("values at their bounds: %v", err)
	}
}
