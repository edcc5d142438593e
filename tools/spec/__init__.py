"""The Promela specification of the protocol, and the tools that check it with Spin."""
