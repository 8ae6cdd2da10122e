// Package packaging holds the files that are shipped next to the programs: the systemd units, the example
// configuration, and the scripts that install them and build the packages. The file "files" lists them all.
//
//   - version knows the version of this build.
//   - manual generates the man pages, the completions and the reference.
//   - monitoring contains the alert rules and the dashboard.
package packaging
