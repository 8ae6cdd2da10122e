// Package python tests the Python module in view/python against an imitation of the daemon, and installs it with pip.
// The variable ROLLCALL_PYTHON selects the interpreter, which is Debian's by default. tests/e2e runs the module with
// real daemons, and tests/site/mpi runs its example with PyTorch.
package python
