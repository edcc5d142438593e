"""Commands for operators. The daemon imports none of them."""
