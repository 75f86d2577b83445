// Shortens names so that they can still be told apart.

const ELLIPSIS = '…';
const WORD_LETTER = /[\p{L}\p{N}]/u;
/** A word that is too long to keep whole keeps this many letters around a difference. */
const CONTEXT = 2;

/**
 * Returns a label of at most maxLength characters for each name. Different names get different labels.
 * @param {string[]} names
 * @param {number} maxLength
 * @returns {Map<string, string>}
 */
export function shortenNames(names, maxLength) {
  const sorted = [...new Set(names)].sort();
  const shared = sorted.map((name, index) => sharedLength(name, sorted[index + 1] ?? ''));
  const taken = new Set(sorted.filter((name) => name.length <= maxLength));
  return new Map(sorted.map((name, index) => {
    if (name.length <= maxLength) return [name, name];
    const places = differences(shared, index).map((place) => Math.min(place, name.length - 1));
    let label = shorten(name, places, maxLength);
    // Names that differ only in how often something repeats need a number.
    for (let number = 2; taken.has(label); number++) label = `${shorten(name, places, maxLength - `~${number}`.length)}~${number}`;
    taken.add(label);
    return [name, label];
  }));
}

/**
 * @param {string} a
 * @param {string} b
 */
function sharedLength(a, b) {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}

/**
 * Returns each place at which a name first differs from another one, the last place first.
 * @param {number[]} shared the length of the prefix that each sorted name shares with the next
 * @param {number} index of the name
 */
function differences(shared, index) {
  const places = new Set();
  for (let other = index, least = Infinity; other < shared.length - 1 && least; other++) places.add((least = Math.min(least, shared[other])));
  for (let other = index - 1, least = Infinity; other >= 0 && least; other--) places.add((least = Math.min(least, shared[other])));
  return [...places].sort((a, b) => b - a);
}

/**
 * Keeps as much as fits, in this order: the letters that differ, their words, the last word, and the beginning.
 * @param {string} name
 * @param {number[]} places
 * @param {number} maxLength
 */
function shorten(name, places, maxLength) {
  let kept = Array(name.length).fill(false);
  /** @type {(from: number, to: number) => boolean} */
  const keep = (from, to) => {
    const more = kept.slice().fill(true, Math.max(0, from), to);
    const fits = elide(name, more).length <= maxLength;
    if (fits) kept = more;
    return fits;
  };
  for (const place of places) keep(place, place + 1);
  for (const place of [...places, name.length - 1]) {
    const [from, to] = wordAround(name, place);
    if (to - from > maxLength / 2 || !keep(from, to)) keep(place === name.length - 1 ? place - 2 * CONTEXT : place - CONTEXT, place + CONTEXT + 1);
  }
  for (let length = 1; length < name.length && keep(0, length); ) length++;
  return elide(name, kept);
}

/**
 * Returns the bounds of the word at a place. A separator counts as part of the word before it.
 * @param {string} name
 * @param {number} place
 */
function wordAround(name, place) {
  let from = place;
  let to = place;
  while (from > 0 && WORD_LETTER.test(name[from - 1])) from--;
  while (to < name.length && WORD_LETTER.test(name[to])) to++;
  return [from, to];
}

/**
 * Replaces each run of two or more letters that are not kept by an ellipsis.
 * @param {string} name
 * @param {boolean[]} kept
 */
function elide(name, kept) {
  let label = '';
  for (let place = 0; place < name.length; place++) {
    if (kept[place]) label += name[place];
    else if (kept[place - 1] !== false) label += kept[place + 1] === false ? ELLIPSIS : name[place];
  }
  return label.replace(/\p{Cs}/gu, ''); // A cut may leave half of an emoji.
}
