// Package clitest runs commands of rollcall against a fake daemon. Only tests import it.
package clitest
