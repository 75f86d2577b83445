import time
from datetime import datetime, timedelta, timezone

import pytest

from rollcall import _zones

BERLIN, BERLIN_RULE = "Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3"
TOKYO, TOKYO_RULE = "Asia/Tokyo", "JST-9"
ZONEINFO = "usr/share/zoneinfo/"
WINTER = int(datetime(2027, 1, 15, tzinfo=timezone.utc).timestamp())


def zone_file(rule):
    return f"TZif2\0\n\0\n{rule}\n"


@pytest.fixture
def machine(tmp_path):
    """Give the process other variables and another file system, in which etc/localtime may be a link."""
    with pytest.MonkeyPatch.context() as patch:

        def become(tz="", cron_tz="", link=None, files=()):
            for folder in "etc", f"{ZONEINFO}Etc", f"{ZONEINFO}Europe":
                (tmp_path / folder).mkdir(parents=True)
            for name, text in dict(files).items():
                (tmp_path / name).write_text(text)
            if link:
                (tmp_path / "etc/localtime").symlink_to(f"../{link}")

            patch.setattr(_zones, "ROOT", f"{tmp_path}/")
            patch.setenv("TZ", "UTC0")
            time.tzset()
            patch.setenv("TZ", tz.replace("ROOT", str(tmp_path)))
            patch.setenv("CRON_TZ", cron_tz)

        yield become
    time.tzset()


UTC_FILE = {f"{ZONEINFO}Etc/UTC": zone_file("UTC0")}
NAMED_BERLIN = {"etc/timezone": f"{BERLIN}\n", ZONEINFO + BERLIN: zone_file(BERLIN_RULE)}
IN_UTC = {"link": f"{ZONEINFO}Etc/UTC", "files": UTC_FILE}
MACHINES = {
    "empty image": ({}, []),
    "Linux": ({"link": f"{ZONEINFO}posix/{BERLIN}"}, [BERLIN]),
    "macOS": ({"link": f"var/db/timezone/zoneinfo/{BERLIN}"}, [BERLIN]),
    "all differ": ({"cron_tz": TOKYO, "tz": "EST5EDT", "link": ZONEINFO + BERLIN}, [TOKYO, "EST5EDT", BERLIN]),
    "all agree": ({"cron_tz": BERLIN, "tz": f":{BERLIN}", "link": ZONEINFO + BERLIN}, [BERLIN]),
    "path in TZ": (IN_UTC | {"tz": f":/{ZONEINFO}{TOKYO}"}, [TOKYO]),
    "rule in TZ": (IN_UTC | {"tz": "CET-1CEST"}, ["CET-1CEST"]),
    "other file": (IN_UTC | {"tz": "ROOT/zone", "files": UTC_FILE | {"zone": zone_file(TOKYO_RULE)}}, [TOKYO_RULE]),
    "no zone in file": ({"tz": "ROOT/zone", "files": {"zone": "a\nSecret\n"}}, []),
    "malformed": ({"cron_tz": "A b\udcff", "tz": "A" * 65}, []),
    "copy without tzdata": ({"files": {"etc/localtime": zone_file(BERLIN_RULE)}}, [BERLIN_RULE]),
    "copy with its name": ({"files": NAMED_BERLIN | {"etc/localtime": zone_file(BERLIN_RULE)}}, [BERLIN]),
    "copy with an outdated name": ({"files": NAMED_BERLIN | {"etc/localtime": zone_file(TOKYO_RULE)}}, [TOKYO_RULE]),
    "mount over the link to UTC": (
        IN_UTC | {"files": {f"{ZONEINFO}Etc/UTC": zone_file(BERLIN_RULE), "etc/timezone": "Etc/UTC"}},
        [BERLIN_RULE],
    ),
}


@pytest.mark.parametrize("name", MACHINES)
def test_candidates(machine, name):
    settings, want = MACHINES[name]
    machine(**settings)
    assert _zones.candidates() == [*want, "UTC"]


@pytest.mark.parametrize(
    ("zone", "want"),
    [
        ("UTC0", "UTC"),
        ("IST-5:30", "<+0530>-05:30"),
        ("GMT0BST,M3.5.0/1,M10.5.0", "<+0000>+00:00<+0100>-01:00,M3.5.0/01:00,M10.5.0/02:00"),
        ("NST3:30NDT,M3.2.0,M11.1.0", "<-0330>+03:30<-0230>+02:30,M3.2.0/02:00,M11.1.0/02:00"),
        ("AEST-10AEDT,M10.1.0,M4.1.0/3", "<+1000>-10:00<+1100>-11:00,M10.1.0/02:00,M4.1.0/03:00"),
    ],
)
def test_rule_of_clock(machine, zone, want):
    machine(tz=zone)
    time.tzset()
    assert _zones._rule_of_clock(WINTER) == want


def report_with_job(client, **options):
    with client.job("a", **options):
        pass


def report_with_ping(client, **options):
    client.ping("a", **options)


def daily_at(moment):
    return f"{moment.minute} {moment.hour} * * *"


@pytest.mark.parametrize("report", [report_with_job, report_with_ping])
@pytest.mark.parametrize(
    ("settings", "hours"),
    [
        ({"link": ZONEINFO + TOKYO}, 9),
        ({"link": ZONEINFO + TOKYO}, 0),  # as under Celery
        ({"link": ZONEINFO + TOKYO, "tz": "America/Bogota"}, 9),  # as under cron
        ({"link": ZONEINFO + TOKYO, "tz": "America/Bogota"}, -5),
        ({"files": {"etc/localtime": zone_file("<+0530>-5:30")}}, 5.5),
        (IN_UTC | {"tz": "COT5"}, -5),
        (IN_UTC | {"tz": "Mars/Olympus", "cron_tz": "/nowhere"}, 0),
    ],
)
def test_next_daily_run_is_due_in_a_day(client, api, machine, report, settings, hours):
    machine(**settings)
    fired = datetime.now(timezone(timedelta(hours=hours))).replace(second=0, microsecond=0)
    report(client, schedule=daily_at(fired))

    due = datetime.fromisoformat(api("jobs/a")["due_at"].replace("Z", "+00:00"))
    assert due == fired + timedelta(days=1)


@pytest.mark.parametrize("report", [report_with_job, report_with_ping])
@pytest.mark.parametrize("options", [{"ttl": 100}, {"schedule": "@daily", "tz": BERLIN}])
def test_candidates_are_sent_only_for_a_schedule_without_a_zone(proxy, proxied, report, options):
    report(proxied, **options)
    assert not any("zone=" in line for line, _ in proxy.requests)
