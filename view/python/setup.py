"""The pip of RHEL 8 needs this file. The metadata is in setup.cfg."""

import setuptools

setuptools.setup()
