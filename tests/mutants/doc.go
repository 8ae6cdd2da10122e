// Package mutants is a mutation test for the protocol, VMs and jobs. Each mutant disables one rule and names the
// check that must then fail and the failure that it must report. This proves that the rule is necessary and that the
// tests would detect its loss. The check is either a single test of some package, or the command in the oracle
// directory, which runs the simulator or the model checker. Read mutants_test.go first. The other test files list the
// mutants by the area of the protocol that they cover.
//
// Add a mutant for a rule that guards safety, recovery or data, or that keeps a faulty node from appearing healthy. A
// rule that only improves speed, cost, a label or a message needs a test but no mutant, unless that mutant shows that a
// checker can fail. If the code of a rule changes, TestMutantsApply reports the patches that no longer match.
//
// Compiling takes longer than running most mutants. Therefore each test binary is built once and contains all mutants
// (build_test.go). A patched function has one body for each of its mutants, and the environment variable MUTANT selects
// the body at run time.
package mutants
