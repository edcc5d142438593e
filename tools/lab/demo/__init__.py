"""The demo: failovers on a simulated cluster, shown in a terminal or in a browser."""
