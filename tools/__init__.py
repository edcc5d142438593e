"""Development tools. None of this code is deployed. See tools/README.md."""
