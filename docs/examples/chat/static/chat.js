import { connect } from './rollcall.js';

const { nodes, users } = await (await fetch('directory')).json();
const user = users.find(({ name }) => name === new URLSearchParams(location.search).get('user'));
const $ = (id) => document.getElementById(id);

// The open conversations. A room's has `room`, a friend's has `owner` and `presence`.
const conversations = [];
const current = () => conversations.find(({ hash }) => hash === location.hash) ?? conversations[0];
let me;

async function start() {
  me = await connect(nodes, { getTicket, ttl: 10_000, grace: 5000 });
  me.on('state', draw);
  me.on('error', showError);

  for (const room of await Promise.all(user.rooms.map((name) => me.join(name)))) {
    const conversation = addConversation(room.name, { room });
    room.on('change', draw);
    room.on('message', (message) => addMessage(conversation, message));
  }

  const friends = new Map(user.friends.map((owner) => [owner, addConversation(nameOf(owner), { owner })]));
  me.follow(user.friends, (presence) => {
    friends.get(presence.owner).presence = presence;
    draw();
  });
  // Messages that were sent while the user was away arrive here too.
  me.on('message', (message) => {
    if (!message.room && friends.has(message.from)) addMessage(friends.get(message.from), message);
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
  if (!response.ok) throw new Error(await response.text());
  return response.text();
}

async function send(conversation, body) {
  const { room, owner } = conversation;
  $('text').value = $('error').textContent = '';
  try {
    if (room) {
      room.flag('typing', 0);
      await room.send(body); // it comes back like everybody else's
    } else {
      await me.send({ owner }, body);
      addMessage(conversation, { from: me.owner, body, sentAt: new Date() });
    }
  } catch (error) {
    $('text').value ||= body;
    showError(error);
  }
}

// The rest only draws.

function addConversation(name, fields) {
  const conversation = { name, hash: `#${name}`, log: el('div', ''), unread: 0, ...fields };
  conversations.push(conversation);
  return conversation;
}

function addMessage(conversation, { from, body, sentAt }) {
  const { log } = conversation;
  const text = el('div', '', el('b', '', nameOf(from), el('small', '', timeOf(sentAt))), el('p', '', String(body)));
  log.append(el('div', 'row', avatar(from), text));
  if (log.children.length > 200) log.firstChild.remove();
  conversation.unread++;
  draw();
  if (conversation === current()) log.lastChild.scrollIntoView();
}

function draw() {
  const shown = current();
  if (!shown) return;
  shown.unread = 0;
  const focused = document.activeElement.hash;
  $('rooms').replaceChildren(...conversations.filter(({ room }) => room).map(conversationLink));
  $('friends').replaceChildren(...conversations.filter(({ owner }) => owner).map(conversationLink));
  if (focused) document.querySelector(`a[href="${focused}"]`).focus();
  $('me').replaceChildren(row('div', avatar(me.owner, me.state === 'connected'), user.name, me.state));
  $('title').textContent = shown.name;
  if (!shown.log.isConnected) {
    $('messages').replaceChildren(shown.log);
    shown.log.lastChild?.scrollIntoView();
  }

  const people = shown.room?.people ?? [];
  const isTyping = ({ owner, flags }) => owner !== me.owner && flags.includes('typing');
  $('people').replaceChildren(...people.map((p) => row('li', avatar(p.owner), nameOf(p.owner), isTyping(p) ? 'typing…' : '')));
  const typists = people.filter(isTyping).map(({ owner }) => nameOf(owner));
  let hint = '';
  if (typists.length > 0) hint = `${typists.join(' and ')} ${typists.length > 1 ? 'are' : 'is'} typing…`;
  if (shown.presence?.online === false) hint = `${shown.name} is away. Your messages wait for a day.`;
  $('hint').textContent = hint;
}

function conversationLink(conversation) {
  const { name, hash, room, owner, presence, unread } = conversation;
  const link = room
    ? row('a', el('span', 'avatar room', '#'), name, `${room.people.length} here`)
    : row('a', avatar(owner, presence?.online), name, describe(presence));
  if (unread > 0) link.append(el('span', 'unread', unread));
  return el('li', '', Object.assign(link, { href: hash, ariaCurrent: conversation === current() }));
}

function describe(presence) {
  if (presence?.online) return 'online';
  return presence?.lastSeen ? `last seen ${timeOf(presence.lastSeen)}` : 'offline';
}

function timeOf(date) {
  const isToday = date.toDateString() === new Date().toDateString();
  return date.toLocaleString([], { timeStyle: 'short', dateStyle: isToday ? undefined : 'medium' });
}

// Names come from the backend. The node vouches for an owner, whereas a client writes its own meta.
function nameOf(owner) {
  return users.find(({ id }) => id === owner)?.name ?? owner;
}

function avatar(owner, online) {
  return el('span', `avatar user-${users.findIndex(({ id }) => id === owner)} ${online ? 'online' : ''}`, nameOf(owner)[0]);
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
  $('chat').hidden = false;
  $('error').textContent = error.message;
}

if (user) {
  start().catch(showError);
} else {
  for (const { id, name, rooms } of users) {
    const link = Object.assign(row('a', avatar(id), name, rooms.join(', ')), { href: `?user=${encodeURIComponent(name)}` });
    $('users').append(el('li', '', link));
  }
  $('sign-in').hidden = false;
}
