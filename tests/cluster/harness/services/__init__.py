"""The services that a variant can run behind the floating IP."""
