"""The key that signs backups, with and without a receiver of checkpoints."""

from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from lockflight import bootstrap
from lockflight.adapters.signatures import CheckpointKey
from lockflight.settings import Settings

SECRET = b"k" * 48


def test_the_derived_key_never_changes() -> None:
    """Otherwise, no stored backup could be restored."""
    signature = CheckpointKey.derived_from(SECRET).sign(b"backup")
    assert signature.hex()[:32] == "9e7d337baf4b858f369eb69d019d4f31"
    assert not CheckpointKey.derived_from(b"x" * 48).is_signed(b"backup", signature)


async def test_a_checkpoint_key_signs_without_a_url(tmp_path: Path) -> None:
    pem = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    (tmp_path / "key").write_bytes(Ed25519PrivateKey.generate().private_bytes(*pem))
    settings = Settings(checkpoint_key_file=tmp_path / "key", checkpoint_url_file=tmp_path / "url")
    await bootstrap._checkpoints(settings, None, None)()
    signature = bootstrap._backup_key(settings, SECRET).sign(b"backup")
    assert CheckpointKey(tmp_path / "key").is_signed(b"backup", signature)
    assert bootstrap._backup_key(Settings(), b"") is None
