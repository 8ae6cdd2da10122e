// Package tidy enforces the rules of the source tree that neither the compiler nor a linter checks:
//
//   - The parts import the core, and only the main packages import the parts (parts.go).
//   - The top-level directories and the packages of control/ form layers, and use only listed modules (imports.go).
//   - The protocol packages are deterministic and have no side effects (purity.go).
//   - The protocol does not grow (protocol_size.go).
//   - Each field that is encoded in JSON has an explicit name (field_names.go).
//   - The two supported packages stay compatible with the previous release (released.go).
//   - C enums match their Go counterparts, C files have a license line, and BPF map names fit the kernel's limit
//     (bpf.go).
//   - The links and test names in the manual exist (links.go, names_of_tests.go).
//
// Each rule is a function that returns its findings, which are empty if the rule holds. tidy_test.go applies the rules
// to the real tree, and the other tests check that each rule rejects a snippet that breaks it. List a justified
// exception, with its reason, in the table of the rule.
package tidy
