"""What every command reads from the user, and prints.

Start with `options`, which has the options that several commands share. `arguments` parses their
values, `config_file` has their defaults, and `output` renders the responses.
"""
