"""Stands in for an identity provider while you try the gateway. It needs `openssl`.

    issuer.py KEY_FILE          prints the public key, as a JWKS
    issuer.py KEY_FILE USER     prints a token of that user, which is valid for an hour

It creates KEY_FILE if there is none. Whoever has that file can act as any user.
"""

import base64
import json
import subprocess
import sys
import time
from pathlib import Path


def openssl(*arguments: str | Path, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=given, stdout=subprocess.PIPE, check=True).stdout


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def public_keys(key: Path) -> str:
    modulus = openssl("rsa", "-in", key, "-noout", "-modulus").decode().removeprefix("Modulus=")
    return json.dumps({"keys": [{"kty": "RSA", "e": "AQAB", "n": encoded(bytes.fromhex(modulus))}]})


def token(key: Path, user: str, **other_claims: object) -> str:
    claims = {"iss": "https://login.example", "aud": "todo", "sub": user, "exp": int(time.time()) + 3600}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims | other_claims))
    return f"{signed}.{encoded(openssl('dgst', '-sha256', '-sign', key, given=signed.encode()))}"


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    key_file = Path(sys.argv[1])
    if not key_file.exists():
        openssl("genrsa", "-out", key_file, "2048")
    print(token(key_file, sys.argv[2]) if sys.argv[2:] else public_keys(key_file))
