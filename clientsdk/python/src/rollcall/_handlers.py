"""Tells whether a frame will pass on the exception that it is handling.

sys.exc_info() is the same in a `finally` block and in an `except` block that recovers. Only the bytecode that follows
shows the difference, and unlike the source it is always there.
"""

import bisect
import dis
import functools
from collections.abc import Sequence
from types import CodeType, FrameType

_JUMPS = frozenset(dis.hasjrel + dis.hasjabs)
_ALWAYS_JUMPS = ("JUMP_ABSOLUTE", "JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT")
_RECOVERS = ("POP_EXCEPT", "RETURN_VALUE", "RETURN_CONST")
_EXITS = ("SystemExit", "Exit")  # raised with a status that may be 0; the second is click's


def passes_on(frame: FrameType, error: BaseException) -> bool:
    """Report whether the frame is in `finally`, in the exit of `with`, or in an `except` block that re-raises."""
    code = _instructions(frame.f_code)
    current = _index_at(code, frame.f_lasti)
    if _exits_with_block(code, current):
        return True

    # Follow each branch to the end of the block, as if no further exception occurred.
    pending, seen = [current], set()
    raises_again = False
    while pending:
        index = pending.pop()
        if index in seen:
            continue
        seen.add(index)

        instruction = code[index]
        if instruction.opname in _RECOVERS or _loaded_name(instruction) in _EXITS:
            return False

        if instruction.opname == "RERAISE":
            raises_again = True
        elif instruction.opname == "RAISE_VARARGS":  # `raise`, `raise error` or `raise Other from error`
            raises_again |= instruction.arg == 0 or _loads(frame, code[index - 1], error)
        else:
            pending += _successors(code, index)
    return raises_again


@functools.lru_cache(maxsize=32)
def _instructions(code: CodeType) -> Sequence[dis.Instruction]:
    return list(dis.get_instructions(code))


def _index_at(code: Sequence[dis.Instruction], offset: int) -> int:
    """The offset may point into the cache that follows an instruction."""
    return bisect.bisect_right(code, offset, key=lambda instruction: instruction.offset) - 1


def _exits_with_block(code: Sequence[dis.Instruction], current: int) -> bool:
    """Between these two instructions, a frame only calls and awaits `__exit__`, and tests its result."""
    for instruction in reversed(code[: current + 1]):
        if instruction.opname in ("WITH_EXCEPT_START", "RERAISE"):
            return instruction.opname == "WITH_EXCEPT_START"
    return False


def _successors(code: Sequence[dis.Instruction], index: int) -> list[int]:
    instruction = code[index]
    if instruction.opcode not in _JUMPS or instruction.opname.startswith("SETUP_"):  # its target is a handler
        return [index + 1]

    target = _index_at(code, instruction.argval)
    return [target] if instruction.opname in _ALWAYS_JUMPS else [target, index + 1]


def _loaded_name(instruction: dis.Instruction) -> str:
    loads = instruction.opname.startswith("LOAD_") and instruction.opname != "LOAD_CONST"
    return instruction.argval if loads and isinstance(instruction.argval, str) else ""


def _loads(frame: FrameType, instruction: dis.Instruction, error: BaseException) -> bool:
    """Report whether the instruction loads a variable that holds the error."""
    variables = frame.f_globals if instruction.opname == "LOAD_GLOBAL" else frame.f_locals
    try:
        return variables[_loaded_name(instruction)] is error
    except KeyError:
        return False
