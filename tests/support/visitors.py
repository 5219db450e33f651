"""People at the coordinator's pages who have a passkey, without a browser."""

import urllib.parse

from authenticator import SoftPasskey


class Visitor:
    """Somebody at a browser that calls the page by the name localhost."""

    def __init__(self, pages, session=""):
        self.pages, self.session = pages, session
        self.origin = f"http://localhost:{pages.port}"
        self.device = SoftPasskey(self.origin)

    def headers(self):
        cookie = {"Cookie": self.pages.cookie(self.session)} if self.session else {}
        return {"Host": f"localhost:{self.pages.port}", **cookie}

    def get(self, path):
        return self.pages.get(path, **self.headers())

    def send(self, path, **fields):
        if self.session:
            fields["form_token"] = self.pages.people.form_token(self.session)
        return self.pages.post(path, urllib.parse.urlencode(fields), **self.headers())

    def add(self, content, name="ward.csv"):
        """Add a table, and return its ID."""
        token = self.pages.people.form_token(self.session)
        return self.pages.ask("PUT", f"/files?name={name}", content, X_Form_Token=token, **self.headers()).json["id"]

    def challenge(self):
        return self.pages.post("/login/challenge").json["challenge"].encode()

    def enter(self, path, answer, **fields):
        answered = self.send(path, passkey=answer, **fields)
        if answered.status == 303:
            self.session = answered.headers["Set-Cookie"].partition("=")[2].partition(";")[0]
        return answered

    def come_in(self, name: str, *roles: str) -> "Visitor":
        """Be let in under a name, with these roles."""
        _, word = self.pages.people.users.invite(name, roles, "Eve")
        assert self.enter("/login/invited", self.device.make(self.challenge()), word=word).status == 303
        return self
