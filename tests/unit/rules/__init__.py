"""The scenario corpus, which specifies what the arbiter decides in well-known situations.

`corpus/` holds the scenarios as data, `reading` builds cluster states from them, and `page` writes
`docs/internals/rules.md`.
"""
