import { connect } from './rollcall.js';

const { nodes, users } = await (await fetch('directory')).json();
const user = users.find(({ name }) => name === new URLSearchParams(location.search).get('user'));
const $ = (id) => document.getElementById(id);

// The open conversations. A room's has `room`, a friend's has `owner` and `presence`.
const conversations = [];
const current = () => conversations.find(({ hash }) => hash === location.hash) ?? conversations[0];
let me, status;
let stored = Promise.resolve(); // the last line's request to the backend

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
    showSignIn();
  };

  for (const room of await Promise.all(user.rooms.map((name) => me.join(name)))) {
    const conversation = addConversation(room.name, { room });
    room.on('change', draw);
    room.on('message', ({ id, from, body, sentAt }) => addMessage(conversation, { id: body?.id ?? id, text: body?.text ?? body, from, sentAt }));
    room.on('missed', () => fetchHistory(conversation)); // on every page load, and after each gap
  }

  const friends = new Map(user.friends.map((owner) => [owner, addConversation(nameOf(owner), { owner })]));
  const showPresence = (presence) => {
    friends.get(presence.owner).presence = presence;
    draw();
  };
  me.follow(user.friends, showPresence, { status: true });
  // Messages that were sent while the user was offline arrive here too.
  me.on('message', (message) => {
    if (!message.room && friends.has(message.from)) addMessage(friends.get(message.from), { ...message, text: message.body });
  });

  $('text').oninput = () => current().room?.flag('typing', 3000);
  $('composer').onsubmit = (event) => {
    event.preventDefault();
    send(current(), $('text').value);
  };
  window.onhashchange = draw;
  $('chat').hidden = false;
  $('text').focus();
}

async function getTicket() {
  const response = await fetch(`ticket?user=${encodeURIComponent(user.name)}`, { method: 'POST' });
  if (response.status === 401) return null; // the login has ended, which closes the client
  if (!response.ok) throw new Error(await response.text());
  return response.text();
}

async function callBackend(path, query, options) {
  const response = await fetch(`${path}?${new URLSearchParams({ user: user.name, ...query })}`, options);
  if (!response.ok) throw new Error(await response.text());
  return response;
}

async function fetchHistory(conversation) {
  try {
    const response = await callBackend('lines', { room: conversation.name });
    for (const line of await response.json()) addMessage(conversation, { ...line, sentAt: new Date(line.sentAt) });
  } catch (error) {
    showError(error);
    if (me.state !== 'disconnected') setTimeout(fetchHistory, 5000, conversation);
  }
}

async function send(conversation, body) {
  const { room, owner } = conversation;
  $('text').value = $('error').textContent = '';
  try {
    if (room) {
      room.flag('typing', 0);
      // The line is stored first, so whoever joins too late for the message finds it in the history.
      const line = { id: crypto.getRandomValues(new Uint32Array(2)).join('-'), text: body };
      const store = () => callBackend('lines', { room: room.name }, { method: 'POST', body: JSON.stringify(line) });
      await (stored = stored.then(store, store));
      room.send(line).catch(showError); // it comes back like everybody else's
    } else {
      const { id } = await me.send({ owner }, body);
      addMessage(conversation, { id, text: body, from: me.owner, sentAt: new Date() });
    }
  } catch (error) {
    $('text').value ||= body;
    showError(error);
  }
}

// The rest only draws.

function addConversation(name, fields) {
  const conversation = { name, hash: `#${encodeURIComponent(name)}`, log: el('div', ''), unread: 0, ...fields };
  conversations.push(conversation);
  return conversation;
}

// A line may come both live and from the history, and the history may bring older ones.
function addMessage(conversation, { id, text, from, sentAt }) {
  const { log, room } = conversation;
  const [key, rows] = [`${from} ${id}`, [...log.children]];
  if (rows.some((row) => row.key === key)) return;
  const content = el('div', '', el('b', '', nameOf(from), el('small', '', timeOf(sentAt))), el('p', '', String(text)));
  log.insertBefore(Object.assign(el('div', 'row', avatar(from), content), { key, sentAt }), room && rows.find((row) => row.sentAt > sentAt));
  if (log.children.length > 200) log.firstChild.remove();
  conversation.unread++;
  draw();
  if (conversation === current()) log.lastChild.scrollIntoView();
}

function draw() {
  const shown = current();
  if (!shown) return;
  shown.unread = 0;
  const focused = document.activeElement.id;
  $('rooms').replaceChildren(...conversations.filter(({ room }) => room).map(conversationLink));
  $('friends').replaceChildren(...conversations.filter(({ owner }) => owner).map(conversationLink));
  $('me').replaceChildren(row('div', avatar(me.owner, me.state === 'connected' ? status : ''), user.name, me.state));
  $('title').textContent = shown.name;
  if (!shown.log.isConnected) {
    $('messages').replaceChildren(shown.log);
    shown.log.lastChild?.scrollIntoView();
  }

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

// The backend signs a profile, so nobody can take another's name. Meta would not do: a client writes its own.
function personRow({ owner, profile, status }, isTyping) {
  const item = row('li', avatar(owner), profile.name, isTyping ? 'typing…' : status);
  if (user.moderator && owner !== me.owner) {
    const onclick = () => callBackend('ban', { owner }, { method: 'POST' }).catch(showError);
    item.append(Object.assign(el('button', '', 'Ban'), { id: `ban-${encodeURIComponent(owner)}`, ariaLabel: `Ban ${profile.name}`, onclick }));
  }
  return item;
}

function conversationLink(conversation) {
  const { name, hash, room, owner, presence, unread } = conversation;
  const link = room
    ? row('a', el('span', 'avatar room', '#'), name, `${room.people.length} here`)
    : row('a', avatar(owner, presence?.status), name, describe(presence));
  if (unread > 0) link.append(el('span', 'unread', unread));
  return el('li', '', Object.assign(link, { id: `link-${hash}`, href: hash, ariaCurrent: conversation === current() }));
}

function describe(presence) {
  if (presence?.online) return presence.status;
  return presence?.lastSeen ? `last seen ${timeOf(presence.lastSeen)}` : 'offline';
}

function timeOf(date) {
  const isToday = date.toDateString() === new Date().toDateString();
  return date.toLocaleString([], { timeStyle: 'short', dateStyle: isToday ? undefined : 'medium' });
}

// Friends and senders need not be in a room, so their names come from the backend's directory.
function nameOf(owner) {
  return users.find(({ id }) => id === owner)?.name ?? owner;
}

function avatar(owner, status = '') {
  return el('span', `avatar user-${users.findIndex(({ id }) => id === owner)} ${status}`, nameOf(owner)[0]);
}

function row(tag, icon, title, detail) {
  return el(tag, 'row', icon, el('div', '', title, el('small', '', detail)));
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
