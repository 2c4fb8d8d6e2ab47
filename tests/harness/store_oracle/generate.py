"""Makes the files of `tests/data/stores` with `keytool` and `openssl` 3: run this file.

The keys are random and protect nothing. Afterwards, record Java's answers again (`--rewrite`).
"""

import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

DIRECTORY = Path(__file__).parents[2] / "data" / "stores"
PEM = serialization.Encoding.PEM
AUTHORITY = x509.BasicConstraints(ca=True, path_length=None)
LOCALHOST = x509.SubjectAlternativeName([x509.DNSName("localhost")])
SIGNS_CERTIFICATES = x509.KeyUsage(False, False, False, False, False, True, False, False, False)
JAVA_8 = (
    "-J-Dkeystore.pkcs12.certProtectionAlgorithm=PBEWithSHA1AndRC2_40 -J-Dkeystore.pkcs12.macAlgorithm=HmacPBESHA1 "
    "-J-Dkeystore.pkcs12.keyProtectionAlgorithm=PBEWithSHA1AndDESede"
)
UNPROTECTED = "-J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE -J-Dkeystore.pkcs12.macAlgorithm=NONE"


class Party:
    """A key and its certificate. NAME.crt has the certificate, and NAME.pem the key and the chain without its root."""

    def __init__(
        self,
        name: str,
        issuer: "Party | None",
        *extensions: x509.ExtensionType,
        until: int = 2120,
        key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | None = None,
        subject: str | None = None,
    ) -> None:
        self.key = key or ec.generate_private_key(ec.SECP256R1())
        self.subject = x509.Name.from_rfc4514_string(f"CN={subject or name}")
        signer = issuer or self
        builder = x509.CertificateBuilder(
            issuer_name=signer.subject,
            subject_name=self.subject,
            public_key=self.key.public_key(),
            serial_number=x509.random_serial_number(),
            not_valid_before=datetime(2020, 1, 1, tzinfo=UTC),
            not_valid_after=datetime(until, 1, 1, tzinfo=UTC),
        )
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        certificate = builder.sign(signer.key, hashes.SHA256()).public_bytes(PEM)
        self.chain: bytes = b"" if issuer is None else certificate + issuer.chain
        (DIRECTORY / f"{name}.crt").write_bytes(certificate)
        if LOCALHOST in extensions:
            private = self.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
            (DIRECTORY / f"{name}.pem").write_bytes(private + (self.chain or certificate))


def certificates() -> None:
    root = Party("root", None, AUTHORITY)
    alice = Party("alice", root, LOCALHOST)
    Party("rsa", root, LOCALHOST, key=rsa.generate_private_key(65537, 2048))
    Party("bob", Party("intermediate", root, AUTHORITY), LOCALHOST)
    Party("carol", Party("other-root", None, AUTHORITY), LOCALHOST)
    Party("self-signed", None, LOCALHOST)
    Party("expired", root, LOCALHOST, until=2021)
    Party("server-only", root, LOCALHOST, x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]))
    Party("signed-by-alice", alice, LOCALHOST)
    Party("impostor", Party("false-root", None, AUTHORITY, subject="root"), LOCALHOST, subject="alice")
    Party("root-before-renewal", None, AUTHORITY, until=2021, key=root.key, subject="root")
    Party("of-expired-root", Party("expired-root", None, AUTHORITY, until=2021), LOCALHOST)
    Party("of-signing-root", Party("signing-root", None, SIGNS_CERTIFICATES), LOCALHOST)
    elsewhere = x509.NameConstraints([x509.DNSName("example.org")], None)
    Party("of-constrained-root", Party("constrained-root", None, AUTHORITY, elsewhere), LOCALHOST)


def trust_stores() -> None:
    for kind in ("jks", "p12"):
        trust(f"root.{kind}", "root")
        trust(f"two-roots.{kind}", "root", "other-root")
        trust(f"empty.{kind}", "root")
        keytool(f"-delete -alias root {store(f'empty.{kind}')}")
    for anchor in ("intermediate", "alice", "expired-root"):
        trust(f"only-{anchor}.jks", anchor)
    trust("root.jceks", "root")
    trust("root-java8.p12", "root", options=JAVA_8)
    trust("root-unprotected.p12", "root", options=UNPROTECTED)
    export("root-openssl.p12", "-nokeys -in root.crt")
    export("root-openssl-named.p12", "-nokeys -in root.crt -caname root")
    run("openssl x509 -in root.crt -addtrust serverAuth -out root-trusted.crt")
    run("openssl x509 -in root.crt -text -out root-text.crt")


def key_stores() -> None:
    for name in ("alice", "bob", "carol", "rsa"):
        root = "other-root" if name == "carol" else "root"
        export(f"{name}-openssl.p12", f"-in {name}.pem -certfile {root}.crt -name {name}")
    export("bob-legacy.p12", "-in bob.pem -legacy")
    export("bob-unencrypted.p12", "-in bob.pem -keypbe NONE -certpbe NONE")
    export("bob-no-mac.p12", "-in bob.pem -nomac -certpbe aes-128-cbc")
    export("bob-sha512.p12", "-in bob.pem -macalg sha512 -keypbe aes-128-cbc")
    export("bob-empty-password.p12", "-in bob.pem", password="")
    export("bob-umlaut.p12", "-in bob.pem", password="geheimnisträger")
    run("openssl pkcs8 -topk8 -in bob.pem -v1 PBE-SHA1-3DES -passout pass:key-secret -out bob-encrypted.key")
    copy_key("bob", "bob-java8.p12", JAVA_8)
    copy_key("bob", "bob-key-password.jks", "-destkeypass key-secret")
    for kind in ("jks", "p12"):
        copy_key("bob", f"bob.{kind}")
        trust(f"bob-and-other-root.{kind}", "other-root")
        copy_key("bob", f"bob-and-other-root.{kind}")
        for first, second in (("alice", "bob"), ("bob", "alice"), ("rsa", "bob")):
            copy_key(first, f"{first}-then-{second}.{kind}")
            copy_key(second, f"{first}-then-{second}.{kind}")
    copy_key("alice", "two-issuers.jks")
    copy_key("carol", "two-issuers.jks")
    keytool(f"-genseckey -alias secret -keyalg AES -keysize 128 {store('bob-and-secret.p12')}")
    copy_key("bob", "bob-and-secret.p12")
    keytool(f"-genkeypair -keyalg DSA -dname CN=dsa -validity 36500 -keypass store-secret {store('dsa.jks')}")


def trust(file: str, *names: str, options: str = "") -> None:
    for name in names:
        keytool(f"-importcert -alias {name} -file {name}.crt {store(file)} {options}")


def copy_key(name: str, file: str, options: str = "") -> None:
    source = f"-srckeystore {name}-openssl.p12 -srcstorepass store-secret -srcalias {name}"
    keytool(f"-importkeystore {source} {store(file, 'dest')} {options}")


def store(file: str, prefix: str = "") -> str:
    kind = file.rpartition(".")[2].replace("p12", "pkcs12")
    return f"-{prefix}keystore {file} -{prefix}storetype {kind} -{prefix}storepass store-secret"


def export(file: str, options: str, password: str = "store-secret") -> None:
    run(f"openssl pkcs12 -export {options} -passout pass:{password} -out {file}")


def keytool(arguments: str) -> None:
    run(f"keytool {arguments} -noprompt -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC")


def run(command: str) -> None:
    subprocess.run(command.split(), cwd=DIRECTORY, check=True, stdin=subprocess.DEVNULL)


if __name__ == "__main__":
    shutil.rmtree(DIRECTORY, ignore_errors=True)
    DIRECTORY.mkdir()
    certificates()
    trust_stores()
    key_stores()
