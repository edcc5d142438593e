"""Regenerate the reference pages and the list of rules: `python -m tools.docs`."""

from tools.docs import api, cli, configuration, rules

REFERENCES = (cli, configuration, api, rules)


def main() -> None:
    """Write all generated pages."""
    for reference in REFERENCES:
        reference.PAGE.write_text(reference.render_page(), encoding="utf-8")


if __name__ == "__main__":
    main()
