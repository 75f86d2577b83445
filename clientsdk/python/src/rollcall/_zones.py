"""The time zones in which a scheduler on this machine may read a schedule. Go has the same rules in localzone."""

import bisect
import calendar
import contextlib
import os
import re
import time

ROOT = "/"

_WELL_FORMED = re.compile(r"[A-Z<][-+\w/<>,.:]{1,63}", re.ASCII)  # may be the name of a zone, or a POSIX rule
_UTC = ("UTC", "Etc/UTC", "UTC0")
_DAY = 24 * 3600


def candidates() -> list[str]:
    """Return at most four zones, the likeliest first. A zone without a name is given as a POSIX rule.

    Cron follows the system's zone, and some crons follow CRON_TZ. A scheduler inside a program follows TZ.
    Celery and Kubernetes use UTC on any machine.
    """
    found = [_of_variable("CRON_TZ"), _of_variable("TZ"), _of_system(), "UTC"]
    zones = ["UTC" if zone in _UTC else zone for zone in found if _WELL_FORMED.fullmatch(zone)]
    return list(dict.fromkeys(zones))


def _of_variable(name: str) -> str:
    value = os.getenv(name, "").removeprefix(":")
    return _of_file(value) if value.startswith("/") else value.removeprefix("posix/")


def _of_system() -> str:
    zone = _of_file(f"{ROOT}etc/localtime")
    if not zone:  # Windows has no zone files
        return _rule_of_clock(int(time.time()))

    # The name in this file may be outdated, so it only stands in for its own rule.
    name = _read(f"{ROOT}etc/timezone").strip()
    if name not in _UTC and _rule_of_file(f"{ROOT}usr/share/zoneinfo/{name}") == zone:
        return name
    return zone


def _of_file(path: str) -> str:
    places = [path]
    with contextlib.suppress(OSError):
        places.insert(0, os.readlink(path))

    for place in places:
        name = place.partition("zoneinfo/")[2].removeprefix("posix/").removeprefix("right/")
        # Mounting the host's /etc/localtime into a container replaces the file of UTC, to which the image links.
        if name and name not in _UTC:
            return name
    return _rule_of_file(path)


def _rule_of_file(path: str) -> str:
    """Return the POSIX rule that is the last line of a zone file (RFC 8536), or ""."""
    text = _read(path)
    has_rule = text.startswith("TZif") and text.endswith("\n")
    return text.split("\n")[-2] if has_rule else ""


def _read(path: str) -> str:
    if os.path.isfile(path):
        with contextlib.suppress(OSError), open(path, "rb") as file:
            return file.read().decode("latin-1")
    return ""


def _rule_of_clock(now: int) -> str:
    """Return a POSIX rule that agrees with the clock of this process during the next year."""
    days = range(now, now + 380 * _DAY, _DAY)
    changes = [_change_after(day) for day in days if _offset(day) != _offset(day + _DAY)]
    if len(changes) < 2:
        return _format_offset(now) if _offset(now) else "UTC"

    winter, summer = sorted(changes[:2], key=_offset)
    return f"{_format_offset(winter)}{_format_offset(summer)},{_format_change(summer)},{_format_change(winter)}"


def _offset(at: int) -> int:
    return time.localtime(at).tm_gmtoff


def _change_after(day: int) -> int:
    return day + bisect.bisect_left(range(day, day + _DAY), True, key=lambda at: _offset(at) != _offset(day))


def _format_offset(at: int) -> str:
    """Return a text such as <+0530>-05:30. POSIX counts hours to the west."""
    offset = _offset(at)
    hours, minutes = divmod(abs(offset) // 60, 60)
    east, west = "-" if offset < 0 else "+", "-" if offset > 0 else "+"
    return f"<{east}{hours:02}{minutes:02}>{west}{hours:02}:{minutes:02}"


def _format_change(change: int) -> str:
    """Return a text such as M3.5.0/02:00, by the clock before the change. Week 5 is the last one."""
    clock = time.gmtime(change + _offset(change - 1))
    is_last = clock.tm_mday + 7 > calendar.monthrange(clock.tm_year, clock.tm_mon)[1]

    week = 5 if is_last else (clock.tm_mday + 6) // 7
    return f"M{clock.tm_mon}.{week}.{(clock.tm_wday + 1) % 7}/{clock.tm_hour:02}:{clock.tm_min:02}"
