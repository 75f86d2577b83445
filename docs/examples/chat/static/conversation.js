// The lines of a conversation, and those that the browser saves for the user's next page.

const maxLines = 200; // per conversation, besides unsent lines and unseen direct ones

/**
 * @typedef {object} Line
 * @property {string} id chosen by the sender's page, and the same in every attempt
 * @property {string} from
 * @property {string} text
 * @property {number} sentAt
 * @property {'sending' | 'failed' | 'unseen' | 'done'} state
 * @property {number} [order] the place in the conversation; by default the end
 * @property {string} [error] why it has failed
 */

/** @typedef {{room: string} | {owner: string}} Recipient */

export class Conversation {
  /** @type {Line[]} */
  lines = [];
  draft = '';
  #user;

  /**
   * @param {string} user
   * @param {Recipient} to
   */
  constructor(user, to) {
    this.#user = user;
    this.to = to;
  }

  get unseen() {
    return this.lines.filter(({ state }) => state === 'unseen');
  }

  /**
   * Adds a line, or returns the one that it repeats: a line may come live, from the history, and from a second attempt.
   * @param {Line} line
   */
  add(line) {
    const known = this.lines.find(({ from, id }) => from === line.from && id === line.id);
    if (known) return known;

    const last = this.lines.at(-1)?.order ?? 0;
    this.lines.push(line);
    this.move(line, line.order ?? Math.max(Date.now(), last + 1));

    for (const old of this.lines.slice(0, -maxLines)) {
      if (old.state === 'done' || this.#isInHistory(old)) this.remove(old);
    }
    return line;
  }

  /** @param {Line} line @param {number} order */
  move(line, order) {
    line.order = order;
    this.lines.sort((a, b) => a.order - b.order);
  }

  /** @param {Line} line */
  remove(line) {
    this.lines = this.lines.filter((other) => other !== line);
    localStorage.removeItem(this.#key(line));
  }

  /**
   * Saves a line unless the backend's history has it. It throws if the storage is full.
   * @param {Line} line
   */
  save(line) {
    if (this.#isInHistory(line)) localStorage.removeItem(this.#key(line));
    else localStorage.setItem(this.#key(line), JSON.stringify({ to: this.to, line }));
  }

  #isInHistory({ state }) {
    return 'room' in this.to && state !== 'sending' && state !== 'failed';
  }

  // Each line has its own key, so that one tab does not overwrite the lines of another.
  #key({ from, id }) {
    return prefixOf(this.#user) + JSON.stringify([this.to, from, id]);
  }
}

/**
 * @param {string} user
 * @returns {{key: string, to: Recipient, line: Line}[]} in order
 */
export function savedLines(user) {
  const keys = Object.keys(localStorage).filter((key) => key.startsWith(prefixOf(user)));
  const saved = keys.map((key) => ({ key, ...JSON.parse(localStorage.getItem(key)) }));
  return saved.sort((a, b) => a.line.order - b.line.order);
}

/**
 * Leaves only the unseen and unsent lines in the browser.
 * @param {string} user
 */
export function eraseDoneLines(user) {
  for (const { key, line } of savedLines(user)) {
    if (line.state === 'done') localStorage.removeItem(key);
  }
}

function prefixOf(user) {
  return `chat ${JSON.stringify(user)} `;
}
