"""Read the log's warnings without their codes."""


def warning_texts(caplog):
    """Return the text of each record, all of which must have a code."""
    return [record.getMessage().removesuffix(f" [{record.code}]") for record in caplog.records]
