"""The key by which the cluster knows a lock. All clients compute the same one."""

import hashlib
import re


def lock_key(name: str) -> str:
    if re.search(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]", name) or not 0 < len(name.encode()) <= 255:
        raise ValueError(f"lock name {name[:100]!r}: want 1 to 255 bytes of UTF-8 without control characters")
    plain = re.sub(r"[^A-Za-z0-9._~:@+|='#-]+", "_", name)
    if plain == name and len(name) <= 90 and name not in (".", ".."):
        return name
    return f"{plain[:73]}~{hashlib.sha256(name.encode()).hexdigest()[:16]}"


def id_prefix(name: str) -> str:
    """Return the id prefix of a lock's contenders. The prefix of orders/42 covers the other orders too."""
    key = lock_key(name)
    return next((key[: i + 1] for i in range(1, min(len(name), len(key))) if key[i] != name[i]), f"{key}:")
