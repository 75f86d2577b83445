// Makes text from clients safe to read: it can neither hide anything nor reorder its surroundings.

/** Controls and invisible characters, except line breaks, tabs, and the joiners that emoji and some scripts need. */
const INVISIBLE = /(?![\t\n]|\r\n|(?<=[^\0-\x7f])[\u200c\u200d\ufe0e\ufe0f])[\p{Cc}\p{DI}\p{Zl}\p{Zp}\ufff9-\ufffb]/gu;

/** The blocks of the scripts that run from right to left. */
const RTL = '[\\u0590-\\u08ff\\ufb1d-\\ufdff\\ufe70-\\ufefc\\u{10800}-\\u{10fff}\\u{1e800}-\\u{1efff}]';
/** Right-to-left letters with the spaces, digits and punctuation between them. A quotation mark ends a run. */
const RTL_RUN = new RegExp(`${RTL}(?:[^\\p{L}“”\\n]*${RTL})*`, 'gu');

/**
 * Replaces each invisible character with a mark such as "‹U+202E›".
 * @param {string} text
 */
export function markControls(text) {
  return text.replace(INVISIBLE, (control) => `‹U+${control.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0')}›`);
}

/**
 * Marks invisible characters, and isolates right-to-left text from the numbers and words around it.
 * The isolates are invisible themselves, so apply this once, where the text is shown.
 * @param {string} text
 */
export function visibleText(text) {
  return /[^ -~]/.test(text) ? markControls(text).replace(RTL_RUN, '\u2067$&\u2069') : text;
}

/**
 * Removes the isolates of visibleText from text that was selected on the page and pasted.
 * @param {string} text
 */
export const withoutIsolates = (text) => text.replace(/[\u2067\u2069]/g, '');
