import { createContext, createElement, type ReactElement, type ReactNode, useEffect, useInsertionEffect, useMemo } from 'react';
import { Connection, type ConnectionProps } from './connection.js';

export interface RollcallProviderProps extends ConnectionProps {
  children?: ReactNode;
}

export const ConnectionContext = createContext<Connection | undefined>(undefined);

/** Keeps one connection for the hooks below it. It connects again when a prop other than a function or `status` changes its value. */
export function RollcallProvider({ children, status, ...props }: RollcallProviderProps): ReactElement {
  const connection = useMemo(() => new Connection(props), [JSON.stringify(props)]);
  useInsertionEffect(() => {
    connection.props = props;
  });
  useEffect(() => {
    if (status) connection.setStatus(status);
  }, [connection, status]);
  useEffect(() => {
    connection.start();
    return () => connection.stop();
  }, [connection]);
  return createElement(ConnectionContext.Provider, { value: connection }, children);
}
