"""Runs the fencing SQL of the guide, in table.sql and fence.sql, for an old and a new epoch."""

import sqlite3
import sys
from pathlib import Path

OLD, NEW = map(int, sys.argv[1:])
FENCE = Path("fence.sql").read_text()


def connect():
    return sqlite3.connect("fence.db", isolation_level=None, timeout=0)


def begin(db, epoch):
    """Begins a transaction with the fence. Returns its error, or "" if it has passed."""
    db.execute("BEGIN")
    try:
        db.execute(FENCE, {"1": epoch})
    except sqlite3.Error as error:
        db.execute("ROLLBACK")
        return str(error)
    return ""


def write(db, epoch, statement):
    error = begin(db, epoch)
    if not error:
        db.execute(statement)
        db.execute("COMMIT")
    return error


def expect(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


old, new = connect(), connect()
old.executescript(Path("table.sql").read_text() + "CREATE TABLE jobs (name TEXT);")
expect(write(old, OLD, "INSERT INTO jobs VALUES ('first')"), "")

# The old holder freezes inside a transaction. The new one cannot overtake it.
expect(begin(old, OLD), "")
expect(begin(new, NEW), "database is locked")
old.execute("INSERT INTO jobs VALUES ('frozen')")
old.execute("COMMIT")

expect(write(new, NEW, "INSERT INTO jobs VALUES ('new')"), "")
for late in "INSERT INTO jobs VALUES ('late')", "UPDATE jobs SET name = 'late'", "DELETE FROM jobs":
    expect(write(old, OLD, late), "CHECK constraint failed: stale_epoch")
expect(write(new, NEW, "INSERT INTO jobs VALUES ('again')"), "")

expect([name for (name,) in new.execute("SELECT name FROM jobs ORDER BY rowid")], ["first", "frozen", "new", "again"])
