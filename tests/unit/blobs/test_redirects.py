"""Another member's store cannot send its readers into their own network."""

import http.server
import threading
from contextlib import contextmanager

import pytest

from fabric_fl.blobs import BlobStore, BlobUnreachableError


@contextmanager
def serving(location):
    """Yield the address of a server that redirects everything except /moved, and the paths that it was asked for."""
    asked = []

    class Answer(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            self.send_response(200 if self.path == "/moved" else 302)
            self.send_header("Location", location)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_HEAD = do_GET  # noqa: N815 -- the standard library's name

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Answer) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}", asked
        finally:
            server.shutdown()


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_redirect_to_another_program_on_a_private_address_is_not_followed(scheme):
    with serving("") as (inside, asked), serving(f"{scheme}://{inside}/moved") as (store, _):
        with pytest.raises(BlobUnreachableError, match="no public https address"):
            BlobStore(f"http://{store}").has("0" * 64)
        assert asked == []


def test_a_redirect_within_the_store_is_followed():
    with serving("/moved") as (store, _):
        assert BlobStore(f"http://{store}").has("0" * 64)
