// Package packages tests installation as an operator performs it, both with "make install" and from the .deb and .rpm
// packages. The hosts are Debian 12 containers with systemd on a private network.
package packages
