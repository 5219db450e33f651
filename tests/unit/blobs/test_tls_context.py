"""Stores with equal settings share a TLS context, but never one with other roots or outdated files."""

import ssl

from ccaas_tls import issue

from fabric_fl.blobs.tls_context import client_context


def trusts(context, issued):
    return ssl.PEM_cert_to_DER_cert(issued.ca_pem.decode()) in context.get_ca_certs(binary_form=True)


def test_a_context_is_shared_until_the_roots_or_the_identity_change(tmp_path):
    first, second = issue(tmp_path, "first"), issue(tmp_path, "second")

    def context(*trusted):
        roots = [each.ca_pem.decode() for each in trusted]
        return client_context(roots, [(first.cert_file, first.key_file)], has_usual_roots=False)

    both = context(first, second)
    assert context(second, first) is both
    assert (trusts(both, second), trusts(context(first), second)) == (True, False)
    second.cert_file.replace(first.cert_file)
    assert context(first, second) is not both


def test_the_environments_roots_count_only_with_the_usual_ones_and_are_read_again(tmp_path, monkeypatch):
    first, second = issue(tmp_path, "first"), issue(tmp_path, "second")
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(first.ca_file))

    assert trusts(client_context((), (), has_usual_roots=True), first)
    assert not trusts(client_context((), (), has_usual_roots=False), first)
    second.ca_file.replace(first.ca_file)
    renewed = client_context((), (), has_usual_roots=True)
    assert (trusts(renewed, first), trusts(renewed, second)) == (False, True)
