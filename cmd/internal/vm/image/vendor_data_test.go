package image

import "testing"

func TestUserDataMustNotDisableVendorData(t *testing.T) {
	for text, refused := range map[string]bool{
		"#cloud-config\nusers: []\n":                                               false,
		"#cloud-config\nvendor_data: {enabled: yes}\n":                             false,
		"#cloud-config\nvendor_data: {disabled_handlers: [text/x-shellscript]}\n":  false,
		"#!/bin/sh\nvendor_data: false\n":                                          false,
		"#cloud-config\nvendor_data: {enabled: false}\n":                           true,
		"#cloud-config\nvendor_data: {enabled: no}\n":                              true,
		"#cloud-config\nvendor_data: false\n":                                      true,
		"#cloud-config\nvendor_data: {disabled_handlers: [text/cloud-boothook]}\n": true,
	} {
		if err := CheckVendorData([]byte(text)); (err != nil) != refused {
			t.Errorf("%q gives %v", text, err)
		}
	}
}

func FuzzCheckVendorData(f *testing.F) {
	f.Add([]byte("#cloud-config\nvendor_data: {enabled: [], disabled_handlers: [{}]}\n"))
	f.Fuzz(func(_ *testing.T, text []byte) { _ = CheckVendorData(text) })
}
