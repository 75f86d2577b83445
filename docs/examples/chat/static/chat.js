import { Conversation, eraseDoneLines, savedLines } from './conversation.js';
import { connect } from './rollcall.js';

const { nodes, users } = await (await fetch('directory')).json();
const user = users.find(({ name }) => name === new URLSearchParams(location.search).get('user'));
const $ = (id) => document.getElementById(id);

// A room's conversation also has `room`, and a friend's has `presence`.
const conversations = [];
let me, status;
let shown; // the conversation on the screen, which owns the text in the composer

async function start() {
  const onRetry = (error) => ($('connecting').textContent = `Connecting… ${error.message}`);
  me = await connect(nodes, { getTicket, rooms: user.rooms, onRetry, timeout: Infinity, ttl: 10_000, grace: 5000, idleAfter: 60_000 });
  me.on('state', draw);
  me.on('error', (error) => (me.state === 'disconnected' ? showSignIn(error) : showError(error))); // a ban disconnects
  // The cluster keeps the choice, for all of the user's tabs. It says away while all of them are idle.
  me.watchStatus((merged) => {
    $('status').value = status = merged;
    draw();
  });
  $('status').onchange = () => me.setStatus($('status').value).catch(showError);
  $('sign-out').onclick = () => {
    history.replaceState(null, '', '.'); // a real application ends its session here
    me.close();
    eraseDoneLines(user.id);
    showSignIn();
  };

  for (const room of await Promise.all(user.rooms.map((name) => me.join(name)))) {
    const conversation = Object.assign(conversationWith({ room: room.name }), { room });
    room.on('change', draw);
    room.on('message', (message) => receive(conversation, toLine(message)));
    room.on('missed', () => fetchHistory(conversation)); // on every page load, and after each gap
  }

  for (const owner of user.friends) conversationWith({ owner });
  const showPresence = (presence) => {
    conversationWith({ owner: presence.owner }).presence = presence;
    draw();
  };
  me.follow(user.friends, showPresence, { status: true });

  for (const { to, line } of savedLines(user.id)) {
    if (to.room && !user.rooms.includes(to.room)) continue;
    const conversation = conversationWith(to);
    conversation.add(line);
    if (line.state === 'sending') send(conversation, line);
  }

  // Messages that were sent while the user was offline arrive here too.
  me.on('message', (message) => {
    if (!message.room) receive(conversationWith({ owner: message.from }), toLine(message));
  });

  $('text').oninput = () => shown.room?.flag('typing', $('text').value ? 3000 : 0);
  $('composer').onsubmit = (event) => {
    event.preventDefault();
    submit();
  };
  window.onhashchange = openConversation;
  document.onvisibilitychange = draw;
  $('chat').hidden = false;
  openConversation();
  $('text').focus();
}

async function getTicket() {
  const response = await fetch(`ticket?user=${encodeURIComponent(user.name)}`, { method: 'POST' });
  if (response.status === 401) {
    eraseDoneLines(user.id);
    return null; // the login has ended, which closes the client
  }
  if (!response.ok) throw new Error(await response.text());
  return response.text();
}

async function callBackend(path, query, options) {
  const url = `${path}?${new URLSearchParams({ user: user.name, ...query })}`;
  const response = await fetch(url, { signal: AbortSignal.timeout(15_000), ...options });
  if (!response.ok) throw Object.assign(new Error(await response.text()), { refused: response.status < 500 });
  return response;
}

async function fetchHistory(conversation) {
  try {
    const response = await callBackend('lines', conversation.to);
    for (const line of await response.json()) receive(conversation, { ...line, sentAt: Date.parse(line.sentAt) });
  } catch (error) {
    showError(error);
    if (me.state !== 'disconnected') setTimeout(fetchHistory, 5000, conversation);
  }
}

// A page sends {id, text}. Other senders, such as the command line, may send only a text.
function toLine({ id, from, body, sentAt }) {
  return { id: body?.id ?? id, from, text: String(body?.text ?? body), sentAt: sentAt.getTime() };
}

// The client acknowledges a message when its listener returns, so the line has to be saved by then.
// If saving throws, the cluster keeps the message. Waiting until the user has seen it would hold back all others.
function receive(conversation, fields) {
  const order = conversation.room ? fields.sentAt : undefined; // the history may bring older lines
  const line = conversation.add({ ...fields, order, state: 'unseen' });
  if (order && line.from === me.owner) conversation.move(line, order); // to where the others see it

  draw();
  conversation.save(line);
}

function submit() {
  const id = crypto.getRandomValues(new Uint32Array(2)).join('-');
  const line = shown.add({ id, from: me.owner, text: $('text').value, sentAt: Date.now(), state: 'sending' });
  $('text').value = '';
  $('error').textContent = '';
  shown.room?.flag('typing', 0);
  send(shown, line);
}

// With `timeout: Infinity`, the client keeps trying through an outage, and rejects only if it is refused or closed.
async function send(conversation, line) {
  const body = { id: line.id, text: line.text };
  update(conversation, line, { state: 'sending' });
  draw();

  try {
    if (conversation.room) {
      // The line is stored first, so whoever joins too late for the message finds it in the history.
      // It waits for the line before it, to keep their order.
      const store = () => storeLine(conversation, body);
      conversation.stored = Promise.resolve(conversation.stored).then(store, store);
      await conversation.stored;
      await conversation.room.send(body);
    } else {
      await me.send(conversation.to, body);
    }
    update(conversation, line, { state: 'done' });
  } catch (error) {
    update(conversation, line, { state: 'failed', error: error.message });
  }
  draw();
}

async function storeLine(conversation, body) {
  while (me.state !== 'disconnected') {
    try {
      return await callBackend('lines', conversation.to, { method: 'POST', body: JSON.stringify(body) });
    } catch (error) {
      if (error.refused) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, 2000));
  }
  throw new Error('you were signed out');
}

function update(conversation, line, changes) {
  Object.assign(line, changes);
  try {
    conversation.save(line);
  } catch (error) {
    showError(error); // the chat still works while this page is open
  }
}

function conversationWith(to) {
  const known = conversations.find((other) => other.to.room === to.room && other.to.owner === to.owner);
  if (known) return known;

  const name = to.room ?? nameOf(to.owner);
  const conversation = Object.assign(new Conversation(user.id, to), { name, hash: `#${encodeURIComponent(name)}` });
  conversations.push(conversation);
  return conversation;
}

// The draft and the typing flag stay behind.
function openConversation() {
  if (shown) {
    shown.draft = $('text').value;
    shown.room?.flag('typing', 0);
  }

  shown = conversations.find(({ hash }) => hash === location.hash) ?? conversations[0];
  $('text').value = shown.draft;
  draw();
}

// The rest only draws.

function draw() {
  if (!shown || $('chat').hidden) return;
  if (!document.hidden) {
    for (const line of shown.unseen) update(shown, line, { state: 'done' });
  }

  const focused = document.activeElement.id;
  $('rooms').replaceChildren(...conversations.filter(({ room }) => room).map(conversationLink));
  $('friends').replaceChildren(...conversations.filter(({ room }) => !room).map(conversationLink));
  $('me').replaceChildren(row('div', avatar(me.owner, me.state === 'connected' ? status : ''), user.name, me.state));
  $('title').textContent = shown.name;
  drawLines();

  const people = shown.room?.people ?? [];
  const isTyping = ({ owner, flags }) => owner !== me.owner && flags.includes('typing');
  $('people').replaceChildren(...people.map((p) => personRow(p, isTyping(p))));
  $(focused)?.focus();
  const typists = people.filter(isTyping).map(({ profile }) => profile.name);
  let hint = '';
  if (typists.length > 0) hint = `${typists.join(' and ')} ${typists.length > 1 ? 'are' : 'is'} typing…`;
  if (shown.presence?.online === false) hint = `${shown.name} is offline. Your messages wait for a day.`;
  $('hint').textContent = hint;
}

const lineRows = new WeakMap();

// Rows that have not changed stay in the page, for screen readers and selected text.
function drawLines() {
  const log = $('messages');
  const last = log.lastChild;
  const rows = shown.lines.map((line) => {
    if (!lineRows.get(line)?.classList.contains(line.state)) lineRows.set(line, lineRow(shown, line));
    return lineRows.get(line);
  });

  for (const old of [...log.children]) {
    if (!rows.includes(old)) old.remove();
  }
  rows.forEach((row, i) => {
    if (log.children[i] !== row) log.insertBefore(row, log.children[i]);
  });
  if (log.lastChild !== last) log.lastChild?.scrollIntoView();
}

function lineRow(conversation, line) {
  const heading = el('b', '', nameOf(line.from), el('small', '', timeOf(new Date(line.sentAt))));
  const content = el('div', '', heading, el('p', '', line.text));
  const item = el('div', `row ${line.state}`, avatar(line.from), content);

  if (line.state === 'sending') content.append(el('div', 'note', 'Sending…'));
  if (line.state === 'failed') {
    const discard = () => {
      conversation.remove(line);
      draw();
    };
    content.append(el('div', 'note', `Not sent: ${line.error}`));
    item.append(button('Retry', () => send(conversation, line)), button('Discard', discard));
  }
  return item;
}

// The backend signs a profile, so nobody can take another's name. Meta would not do: a client writes its own.
function personRow({ owner, profile, status }, isTyping) {
  const item = row('li', avatar(owner), profile.name, isTyping ? 'typing…' : status);
  if (user.moderator && owner !== me.owner) {
    const ban = button('Ban', () => callBackend('ban', { owner }, { method: 'POST' }).catch(showError));
    item.append(Object.assign(ban, { id: `ban-${encodeURIComponent(owner)}`, ariaLabel: `Ban ${profile.name}` }));
  }
  return item;
}

function conversationLink(conversation) {
  const { name, hash, room, to, presence, unseen } = conversation;
  const link = room
    ? row('a', el('span', 'avatar room', '#'), name, `${room.people.length} here`)
    : row('a', avatar(to.owner, presence?.status), name, describe(presence));
  if (unseen.length > 0) link.append(el('span', 'unread', unseen.length));
  return el('li', '', Object.assign(link, { id: `link-${hash}`, href: hash, ariaCurrent: conversation === shown }));
}

function describe(presence) {
  if (!presence) return ''; // a stranger, whom the user may not follow
  if (presence.online) return presence.status;
  return presence.lastSeen ? `last seen ${timeOf(presence.lastSeen)}` : 'offline';
}

function timeOf(date) {
  const isToday = date.toDateString() === new Date().toDateString();
  return date.toLocaleString([], { timeStyle: 'short', dateStyle: isToday ? undefined : 'medium' });
}

// Friends and senders need not be in a room, so their names come from the backend's directory.
// The @ keeps a stranger from passing for a user or a room.
function nameOf(owner) {
  return users.find(({ id }) => id === owner)?.name ?? `@${owner || 'anonymous'}`;
}

function avatar(owner, status = '') {
  return el('span', `avatar user-${users.findIndex(({ id }) => id === owner)} ${status}`, nameOf(owner)[0]);
}

function row(tag, icon, title, detail) {
  return el(tag, 'row', icon, el('div', '', title, el('small', '', detail)));
}

function button(label, onclick) {
  return Object.assign(el('button', '', label), { onclick });
}

// Strings become text nodes, so nothing that a user writes is parsed as HTML.
function el(tag, className, ...children) {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children);
  return element;
}

function showError(error) {
  $('error').textContent = error.message;
}

function showSignIn(error) {
  const { reason, until } = error?.problem?.ban ?? {};
  $('notice').textContent = until ? `${reason ?? 'You are banned'} until ${timeOf(new Date(until))}.` : error?.message;
  $('users').replaceChildren();
  for (const { id, name, rooms } of users) {
    const link = Object.assign(row('a', avatar(id), name, rooms.join(', ')), { href: `?user=${encodeURIComponent(name)}` });
    $('users').append(el('li', '', link));
  }
  $('chat').hidden = true;
  $('sign-in').hidden = false;
}

if (user) start().catch(showSignIn);
else showSignIn();
