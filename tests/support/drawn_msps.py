"""Draw an organisation's MSP settings, all of which Fabric accepts, and a certificate, which it may refuse.

The seed decides everything but the keys. Nothing here says what the right answer is.
"""

import datetime
import hashlib
import ipaddress
import random
from dataclasses import dataclass
from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID as Usage
from fabric_protos.msp import msp_config_pb2

from hlf import signing
from hlf.authority import subject_name
from hlf.certificates import certificate_pem, key_usage
from hlf.identity import NODE_OUS, Identity

NOW, DAY = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
URI = x509.UniformResourceIdentifier
UNKNOWN = x509.ObjectIdentifier("1.2.3.4")
SUBTREES = [
    *map(x509.DNSName, ("bank.example", ".bank.example")),
    *map(x509.RFC822Name, ("bank.example", "ann@bank.example")),
    URI(".bank.example"),
    x509.IPAddress(ipaddress.ip_network("192.0.2.0/24")),
]
NAMES = [
    *map(x509.DNSName, ("bank.example", "node.BANK.example", "otherbank.example")),
    *map(x509.RFC822Name, ("ann@bank.example", "bob@bank.example", "ann@other.example")),
    *map(URI, ("https://node.bank.example:1/x", "https://other.example", "urn:bank:ann")),
    *(x509.IPAddress(ipaddress.ip_address(address)) for address in ("192.0.2.1", "198.51.100.1")),
    x509.RegisteredID(UNKNOWN),
]
EXTENSIONS = [
    x509.UnrecognizedExtension(UNKNOWN, b"\x05\x00"),
    x509.CertificatePolicies([x509.PolicyInformation(UNKNOWN, None)]),
    x509.CRLDistributionPoints([x509.DistributionPoint([URI("http://bank.example/crl")], None, None, None)]),
    x509.OCSPNoCheck(),
    key_usage(key_agreement=True),
    x509.ExtendedKeyUsage([Usage.CLIENT_AUTH]),
    x509.ExtendedKeyUsage([Usage.CLIENT_AUTH, Usage.SERVER_AUTH]),
    x509.ExtendedKeyUsage([Usage.ANY_EXTENDED_KEY_USAGE]),
]


@dataclass(frozen=True)
class Holder:
    """A certificate with its key."""

    certificate: x509.Certificate
    key: object

    @property
    def pem(self):
        return certificate_pem(self.certificate)


def issue(issuer, name, units=(), *extensions, key=None, days=(-10, 10), is_high_s=False):
    """Return a certificate with these (extension, is critical) pairs; without an issuer, a self-signed one."""
    key, subject = key or ec.generate_private_key(ec.SECP256R1()), subject_name(name, units)
    signer, parent = (issuer.key, issuer.certificate.subject) if issuer else (key, subject)
    period = (NOW + number * DAY for number in days)
    builder = x509.CertificateBuilder(parent, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(next(period)).not_valid_after(next(period))
    for extension, is_critical in extensions:
        builder = builder.add_extension(extension, is_critical)
    while True:
        certificate = builder.sign(signer, hashes.SHA256())
        if isinstance(signer, rsa.RSAPrivateKey) or signing.is_low_s(certificate.signature, signer.curve) != is_high_s:
            return Holder(certificate, key)


def authority(issuer, name, *extensions, key=None, path_length=None, days=(-100, 100), **options):
    key = key or ec.generate_private_key(ec.SECP256R1())
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    usual = (x509.BasicConstraints(True, path_length), True), (identifier, False)
    return issue(issuer, name, (), *usual, *extensions, key=key, days=days, **options)


def revocation_list(signer, serial, *, key_of, name_of):
    """Return a list that names one CA's key, or none, and a CA's name, whoever signs it."""
    entry = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(NOW).build()
    builder = x509.CertificateRevocationListBuilder().issuer_name(name_of.certificate.subject)
    builder = builder.last_update(NOW - 2 * DAY).next_update(NOW - DAY).add_revoked_certificate(entry)
    if key_of is not None:
        named = x509.AuthorityKeyIdentifier.from_issuer_public_key(key_of.key.public_key())
        builder = builder.add_extension(named, False)
    return builder.sign(signer.key, hashes.SHA256())


@cache
def rsa_key():
    return rsa.generate_private_key(65537, 2048)


class DrawnMSP:
    """An organisation's `config`, and an `identity` that claims to belong to it. `traits` lists what is unusual."""

    def __init__(self, msp_id, seed, *, has_four_roles):
        self._random, self.traits = random.Random(f"{seed} {msp_id}"), []
        self._has_four_roles = has_four_roles
        self.config = msp_config_pb2.FabricMSPConfig(name=msp_id)
        # This CA has no oddity, so that it can issue the valid administrator that Fabric may require.
        self._plain = authority(None, f"plain CA of {msp_id}")
        self.config.root_certs.append(self._plain.pem)
        self._line = self._draw_authorities()
        self._draw_units()
        self._holder = self._draw_certificate()
        self._draw_revocation()
        self._draw_hashes()
        self.identity = Identity(msp_id, self._holder.pem)

    def serialize(self):
        return self.identity.serialize()

    def sign(self, message):
        key = self._holder.key
        if isinstance(key, ed25519.Ed25519PrivateKey):
            return key.sign(message)
        return signing.sign_digest(key, hashlib.new(self._hash, message).digest())

    def _has(self, trait, chance):
        is_drawn = self._random.random() < chance
        self.traits += [trait] * is_drawn
        return is_drawn

    def _draw_authorities(self):
        """Return a root and its line of intermediate CAs."""
        draw, line = self._random, []
        depth = draw.choice((0, 0, 1, 1, 2))
        for level in range(depth + 1):
            extensions, options = [], {"is_high_s": draw.random() < 0.5}
            if level == 0 and self._has("RSA root", 0.1):
                options["key"] = rsa_key()
            if self._has("name constraints", 0.12):
                subtrees = draw.sample([draw.sample(SUBTREES, 3), None], 2)
                extensions.append((x509.NameConstraints(*subtrees), True))
            if level == depth > 0 and self._has("CA that may not sign", 0.04):
                extensions.append((key_usage(crl_sign=True), True))
            if level < depth and self._has("path length", 0.12):
                options["path_length"] = depth - level - draw.randrange(2)
            if level == depth and self._has("expired CA", 0.06):
                options["days"] = (-100, draw.choice((-20, -5)))
            line.append(authority(line[-1] if line else None, f"CA {level}", *extensions, **options))
        self.config.root_certs.append(line[0].pem)
        self.config.intermediate_certs.extend(each.pem for each in line[1:])
        if self._has("CA that was issued again", 0.08):
            days = draw.choice(((-100, 200), (-3, 200)))
            again = authority(line[-2] if depth else None, f"CA {depth}", key=line[-1].key, days=days)
            (self.config.intermediate_certs if depth else self.config.root_certs).append(again.pem)
        if self._has("root that is listed twice", 0.05):
            self.config.root_certs.append(line[0].pem)
        return line

    def _draw_units(self):
        draw, nodes = self._random, self.config.fabric_node_ous
        nodes.enable = not self._has("no NodeOUs", 0.2)
        is_renamed = self._has("renamed NodeOUs", 0.3)
        self._units = {role: role.title() if is_renamed else role for role in NODE_OUS}
        if self._has("one OU for peers and orderers", 0.05):
            self._units["orderer"] = self._units["peer"]
        issuers = (self._plain, self._line[0], self._line[-1], self._line[-1])
        for role, name in self._units.items():
            if role != "client" and self._has_four_roles and self._has(f"no OU for {role}", 0.08):
                continue
            unit = getattr(nodes, f"{role}_ou_identifier")
            unit.organizational_unit_identifier = name
            if role != "client" and self._has(f"one CA for {role}", 0.25):
                unit.certificate = draw.choice(issuers).pem
        if self._has("required OUs", 0.2):
            for name, issuer in (("board", self._plain), ("ledger", draw.choice(issuers))):
                required = self.config.organizational_unit_identifiers
                required.add(organizational_unit_identifier=name, certificate=issuer.pem)
        self._admin = issue(self._plain, "admin", (self._units["client"], "board"), is_high_s=draw.random() < 0.5)
        has_admin_unit = self._has_four_roles and nodes.enable and nodes.HasField("admin_ou_identifier")
        if not has_admin_unit or self._has("list of administrators", 0.3):
            self.config.admins.append(self._admin.pem)

    def _draw_certificate(self):
        draw, extensions, options = self._random, [], {}
        self._issuer = self._line[-1]
        if self._has("the administrator", 0.06):
            return self._admin
        if self._has("another issuer", 0.2):
            namesake = authority(None, f"CA {len(self._line) - 1}")
            self._issuer = draw.choice((*self._line, self._line[0], self._plain, namesake))
        units = [draw.choice(list(self._units.values()))]
        if self._has("any OUs", 0.15):
            units = draw.choices((*NODE_OUS, *self._units.values()), k=draw.randrange(3))
        units += ["ledger"] * (draw.random() < 0.75)
        if self._has("a CA as identity", 0.03):
            extensions.append((x509.BasicConstraints(True, None), True))
        if self._has("extension", 0.25):
            extensions.append((draw.choice(EXTENSIONS), draw.random() < 0.6))
        if self._has("alternative name", 0.75 if "name constraints" in self.traits else 0.2):
            extensions.append((x509.SubjectAlternativeName([draw.choice(NAMES)]), draw.random() < 0.3))
        if self._has("another period", 0.08):
            options["days"] = draw.choice(((-10, -1), (-200, 10), (-10, 500)))
        if self._has("another kind of key", 0.12):
            keys = ed25519.Ed25519PrivateKey.generate(), ec.generate_private_key(ec.SECP384R1())
            options["key"] = draw.choice(keys)
        name = draw.choice(("ann", "node.bank.example", "Ann Smith"))
        return issue(self._issuer, name, units, *extensions, is_high_s=draw.random() < 0.5, **options)

    def _draw_revocation(self):
        if self._holder is self._admin or not self._has("revocation list", 0.25):
            return
        signer, key_of, name_of = (
            self._plain if self._has(f"list with another's {what}", 0.2) else self._issuer
            for what in ("signature", "key identifier", "name")
        )
        is_used_at_start = self.config.admins or self.config.intermediate_certs
        if not is_used_at_start and self._has("list without a key identifier", 0.3):
            key_of = None
        serial = 1 if self._has("list of other certificates", 0.3) else self._holder.certificate.serial_number
        crl = revocation_list(signer, serial, key_of=key_of, name_of=name_of)
        encoding = Encoding.DER if self._has("list in DER", 0.2) else Encoding.PEM
        self.config.revocation_list.append(crl.public_bytes(encoding))

    def _draw_hashes(self):
        crypto, self._hash = self.config.crypto_config, "sha256"
        if self._has("SHA3", 0.08):
            crypto.signature_hash_family = "SHA3"
            self._hash = self._random.choice(("sha256", "sha3_256", "sha3_256"))
        if self._has("another hash of identifiers", 0.2):
            crypto.identity_identifier_hash_function = self._random.choice(("SHA384", "SHA3_256", "SHA3_384"))
