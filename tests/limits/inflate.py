"""Makes random places of a valid body large, mostly in ways that keep the body valid."""

import json

from example import Map

BODY_BYTES = 1_000_000
UNCHANGED = "unchanged"
NUMBERS = (16, 100, 256, 1_000, 10_000, 1_000_000, 2**31 - 1)
# The keys and operators whose lists may hold their own kind.
NESTING_KEYS = ("must", "should", "sum", "mult", "prefetch")
NESTING_OPERATORS = ("And", "Or", "Sum", "Max")
SQL_WORDS = (" OR ", " AND ")


def size(value):
    return len(json.dumps(value, separators=(",", ":")))


def word(number):
    """A different word for each number. Some tokenizers split at digits."""
    return "".join(chr(ord("a") + int(digit)) for digit in str(number))


def children(value):
    if isinstance(value, dict):
        return list(value.items())
    return list(enumerate(value)) if isinstance(value, list | tuple) else []


def replaced(value, path, change):
    """Copies only what lies on the path."""
    if not path:
        return change(value)
    key = path[0]
    inner = replaced(value[key], path[1:], change)
    if isinstance(value, dict):
        return type(value)(value | {key: inner})
    return type(value)([*value[:key], inner, *value[key + 1 :]])


def varied(value, number):
    """Changes the id, or else the last value, which is the operand of a condition or the end of a path."""
    if isinstance(value, bool) or not value and not isinstance(value, int | float):
        return value
    if isinstance(value, int):
        return value + number
    if isinstance(value, float):
        return value + number / 2**20
    if isinstance(value, str):
        return value + word(number)
    key = "id" if isinstance(value, dict) and "id" in value else children(value)[-1][0]
    return replaced(value, [key], lambda inner: varied(inner, number))


def with_inserted(items, more):
    """The ends stay, since those of a polygon must be equal."""
    middle = (len(items) + 1) // 2
    return items[:middle] + more + items[middle:]


def repeat_elements(items, n_bytes, random):
    item = random.choice(items)
    return with_inserted(items, [item] * (n_bytes // (size(item) + 1)))


def vary_elements(items, n_bytes, random):
    item = random.choice(items)
    return with_inserted(items, [varied(item, 1 + number) for number in range(n_bytes // (size(item) + 6))])


def add_keys(entries, n_bytes, random):
    key = random.choice(list(entries))
    count = n_bytes // (size({key: entries[key]}) + 4)
    return Map(entries | {key + word(number): entries[key] for number in range(count)})


def repeat_text(text, n_bytes, _random):
    separator = next((joint for joint in SQL_WORDS if joint in text), " " if " " in text else "")
    return separator.join([text] * (1 + n_bytes // (len(text) + len(separator))))


def add_words(text, n_bytes, _random):
    return " ".join([text, *map(word, range(n_bytes // 7))])


def raise_number(_number, n_bytes, random):
    return random.choice([number for number in NUMBERS if number <= max(NUMBERS[0], n_bytes**2 // 40)])


def nest(value, n_bytes, random):
    width = random.choice((1, 2))
    for _ in range(random.choice((3, 8, 15, 30))):
        if size(value) * width > n_bytes:
            break
        if isinstance(value, Map):
            value = Map({word(number): value for number in range(width)})
        elif isinstance(value, dict):
            value = value | {nesting_key(value): [value] * width}
        else:
            value = (value[0], [value] * width)
    return value


def nesting_key(value):
    return next((key for key in NESTING_KEYS if isinstance(value.get(key), list)), None)


def changes(value, key):
    """The ways in which a value can grow, with their weights. Names and keywords seldom stay valid."""
    if isinstance(value, Map):
        return [(add_keys, 6), (nest, 0.5)] if value else []
    if isinstance(value, dict):
        return [(nest, 2)] if nesting_key(value) else []
    if isinstance(value, list):
        return [(repeat_elements, 5), (vary_elements, 5)] if value else []
    if isinstance(value, tuple):
        return [(nest, 2)] if value[0] in NESTING_OPERATORS and isinstance(value[-1], list) else []
    if isinstance(value, str) and value and not value.startswith("@"):
        if any(joint in value for joint in SQL_WORDS) or "*" in value:
            return [(repeat_text, 6)]
        return [(repeat_text, 3), (add_words, 3)] if " " in value else [(repeat_text, 0.1)]
    if type(value) is int:
        return [(raise_number, 3 if isinstance(key, str) and key not in ("id", "num", "seq") else 0.2)]
    return []


def places(value, path=()):
    found = [(path, change, weight) for change, weight in changes(value, path[-1] if path else None)]
    return found + [place for key, inner in children(value) for place in places(inner, (*path, key))]


def inflate(body, random, n_bytes):
    """Returns a body of up to about `n_bytes`, and what was done. Faults are products, so several places grow."""
    candidates = places(body)
    if not candidates:
        return body, UNCHANGED
    weights = [weight for _, _, weight in candidates]
    chosen = {path: change for path, change, _ in random.choices(candidates, weights, k=random.choice((1, 2, 2, 3)))}
    steps = []
    # Inner places come first, so that an outer list repeats what has grown.
    for path in sorted(chosen, key=len, reverse=True):
        share = n_bytes // len(chosen) // random.choice((1, 1, 1, 4, 64))
        body = replaced(body, path, lambda value, path=path, share=share: chosen[path](value, share, random))
        steps.append(f"{chosen[path].__name__} at /{'/'.join(map(str, path))} by {share} bytes")
    return body, ", ".join(steps)
