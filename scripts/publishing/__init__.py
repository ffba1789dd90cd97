"""The modules of the scripts that package and publish a release."""
