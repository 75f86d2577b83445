// An application that the tests drive through its props. Each render passes new arrays, objects and functions.

import { RollcallProvider, useConnection, useFriends, useRoom, useStatus } from '@rollcall/client/react';

function Room({ id, name, meta, deaf, ...options }) {
  const onMessage = ({ body }) => (globalThis.messages ??= []).push(`${id} ${meta?.page} ${body}`);
  const onMissed = ({ reason }) => (globalThis.missed ??= []).push(`${id} ${reason}`);
  const { people, count, error, send, flag } = useRoom(name, { ...options, meta: { ...meta }, onMessage: deaf ? undefined : onMessage, onMissed });
  (globalThis.rendered ??= new Set()).add(count);
  const describe = ({ owner, meta, flags }) => [owner, ...Object.values(meta).sort(), ...flags].join('+');
  const wave = () => {
    flag('waving', 600_000);
    send('hello');
  };
  return <p id={id} onClick={wave}>{count} {people.map(describe).join(' ')} {error?.code ?? error?.name}</p>;
}

function Me({ friends }) {
  const { state, owner, error, client } = useConnection();
  const [status, setStatus] = useStatus();
  Object.assign(globalThis, { client, setStatus });
  return (
    <>
      <p id="me">{state} {owner} {status} {error?.code}</p>
      <p id="friends">{useFriends([...friends]).map(({ owner, status }) => `${owner}:${status} `)}</p>
    </>
  );
}

function Avatar({ owner }) {
  return <b>{useFriends([owner])[0]?.status}</b>;
}

export default function App({ url, rooms = { room: { name: 'lobby' } }, friends = [], avatars = [], ...props }) {
  const onError = ({ code, name }) => (globalThis.errors ??= []).push(code ?? name);
  return (
    <RollcallProvider url={[url]} getTicket={() => globalThis.signTicket(props.user)} meta={{ app: 'test' }} grace={100} onError={onError} {...props}>
      <Me friends={friends} />
      {avatars.map((owner, i) => <Avatar key={i} owner={owner} />)}
      {Object.entries(rooms).map(([id, room]) => <Room key={id} id={id} {...room} />)}
    </RollcallProvider>
  );
}
