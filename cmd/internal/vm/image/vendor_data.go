package image

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// CheckVendorData returns an error if user data, as returned by UserData, makes cloud-init skip the boot hook in the
// vendor data. That hook writes the VM's key and configuration. Only a plain cloud-config is checked.
func CheckVendorData(userData []byte) error {
	if z, err := gzip.NewReader(bytes.NewReader(userData)); err == nil {
		userData, _ = io.ReadAll(io.LimitReader(z, UserDataMax)) // UserData has reported any error.
	}
	var config map[string]any
	if !strings.HasPrefix(strings.ToLower(strings.TrimSpace(string(userData))), cloudConfig) || yaml.Unmarshal(userData, &config) != nil {
		return nil
	}
	if setting, isSet := config["vendor_data"]; isSet && skipsBootHook(setting) {
		return errors.New(
			"its key vendor_data disables the vendor data, through which the VM gets its Rollcall key and configuration: remove that key")
	}
	return nil
}

// skipsBootHook interprets the value of vendor_data as cloud-init does. A value that is not a mapping disables the
// vendor data.
func skipsBootHook(setting any) bool {
	keys, isMapping := setting.(map[string]any)
	enabled, isSet := keys["enabled"]
	handlers, _ := keys["disabled_handlers"].([]any)
	return !isMapping || isSet && !slices.Contains([]string{"true", "1", "on", "yes"}, strings.ToLower(fmt.Sprint(enabled))) ||
		slices.ContainsFunc(handlers, func(h any) bool { return h == "text/cloud-boothook" })
}
