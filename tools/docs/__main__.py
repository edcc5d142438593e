"""Regenerate the reference pages and the report's schema: `python -m tools.docs`."""

from tools.docs import api, cli, configuration, reasons, report_schema

REFERENCES = (cli, configuration, api, reasons, report_schema)


def main() -> None:
    """Write all generated pages."""
    for reference in REFERENCES:
        reference.PAGE.write_text(reference.render_page(), encoding="utf-8")


if __name__ == "__main__":
    main()
