await new Promise((resolve) => setTimeout(resolve, 1000 * (process.env.START_SECONDS ?? 0)));
if (process.env.BROKEN) throw new Error('this release cannot start');

export function handler(request, response) {
  const url = new URL(request.url, 'http://app');
  if (url.pathname === '/panic') throw new Error('a bug');
  setTimeout(() => response.end('ok\n'), 1000 * url.searchParams.get('seconds'));
}

