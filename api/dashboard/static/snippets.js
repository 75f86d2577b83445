// Commands and configuration that are ready to copy. They name the node as the browser
// reaches it, and never contain the token.

import { store } from './store.js';
import { copyButton, html } from './ui.js';

/** @typedef {import('./wire.js').Lease} Lease */

/**
 * shellQuote returns text as one word of a POSIX shell.
 * @param {string} text
 */
export function shellQuote(text) {
  return /^[\w@:./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** needsToken reports whether clients of this node should send a token. */
function needsToken() {
  return store.access?.mode === 'required' || Boolean(store.access?.token);
}

/** needsCA reports whether clients need the cluster's CA file to trust this node. */
function needsCA() {
  return location.protocol === 'https:' && store.access?.mode !== 'open';
}

/** nodeAddress returns the URL of this node, with the path that a proxy puts before it. */
export function nodeAddress() {
  return location.origin + location.pathname.replace(/\/[^/]*$/, '');
}

/**
 * apiURL returns the URL of a route in the current namespace, without empty parameters.
 * @param {string} path
 * @param {Record<string, string>} query
 */
function apiURL(path, query = {}) {
  const pairs = Object.entries({ ns: store.ns === 'default' ? '' : store.ns, ...query });
  const search = new URLSearchParams(pairs.filter(([, value]) => value)).toString();
  return `${nodeAddress()}/${path}${search && '?'}${search}`;
}

/**
 * curlCommand returns a request to this node. The token goes through a pipe, because other
 * users of a machine can read arguments.
 * @param {string} flags
 * @param {string} path
 * @param {Record<string, string>} query
 */
export function curlCommand(flags, path, query = {}) {
  const curl = needsToken() ? 'echo "Authorization: Bearer $ROLLCALL_TOKEN" |\n  curl -H @-' : 'curl';
  return `${curl}${needsCA() ? ' --cacert ca.pem' : ''} ${flags} \\\n  ${shellQuote(apiURL(path, query))}`;
}

/**
 * cronLine returns a line of a crontab that runs a job and then pings with its exit code.
 * @param {string} job the schedule and the command
 * @param {string} path
 * @param {Record<string, string>} query
 */
export function cronLine(job, path, query) {
  // Cron passes on no variables, so the token comes from a file. To cron, a percent sign ends the command.
  const flags = `${needsToken() ? ' -H @rollcall.header' : ''}${needsCA() ? ' --cacert ca.pem' : ''}`;
  const line = `${job}; curl -fsS -o /dev/null -m 10 --retry 3${flags} -X POST ${shellQuote(`${apiURL(path, query)}&exit=`)}$?`;
  return (needsToken() ? '# rollcall.header has the line "Authorization: Bearer TOKEN".\n' : '') + line.replaceAll('%', '\\%');
}

/**
 * rollcallCommand returns a command for this node and namespace.
 * @param {string} words the arguments, quoted
 */
export function rollcallCommand(words) {
  const namespace = store.ns === 'default' ? '' : `export ROLLCALL_NS=${shellQuote(store.ns)}\n`;
  return `export ROLLCALL_ADDR=${shellQuote(nodeAddress())}\n${namespace}rollcall ${words}`;
}

/**
 * snippet is one entry of a list of the class "snippets".
 * @param {string} title
 * @param {unknown} explanation
 * @param {string} code
 * @param {string} buttonClass
 */
export function snippet(title, explanation, code, buttonClass = '') {
  return html`<section class="snippet" aria-label=${title}>
    <h2>${title}</h2>
    <p class="soft">${explanation}</p>
    <pre tabindex="0">${code}</pre>
    <div>${copyButton(code, 'Copy', buttonClass)}</div>
  </section>`;
}

/**
 * agentSnippet shows the recipe "Watch a URL, a port or a machine" of docs/guides/alerts.md.
 * @param {string} buttonClass
 */
export function agentSnippet(buttonClass = '') {
  const script = [
    "cat > checks.yaml <<'EOF'",
    'services:',
    '  - name: shop',
    '    check: {http: "https://shop.example.com/", interval: 30s}',
    '  - name: postgres',
    '    check: {tcp: "db.example.com:5432", interval: 30s}',
    'EOF',
    rollcallCommand('agent --services checks.yaml'),
  ].join('\n');

  const explanation = 'Put in your own URL and port, and the agent checks them. It also reports its machine, so run one on each machine that you want to watch.';
  return snippet('Watch a URL, a port or a machine', explanation, script, buttonClass);
}

/** credentialsNote says where the token and the files that snippets name come from. */
export function credentialsNote() {
  if (!needsToken() && !needsCA()) return '';
  return html`<p class="credentials soft">
    This cluster is secured. <code>rollcall token create</code> makes a token, which commands read from
    <code>ROLLCALL_TOKEN</code>.<br />
    The CA file comes from <code>rollcall secret show ca --secret-file cluster.secret > ca.pem</code>.<br />
    Leave it out if this address has a certificate that your machine trusts.
  </p>`;
}

/**
 * hostAndPort returns the address of a lease as people write it, like wire.FormatAddress.
 * @param {{address?: string, port?: number}} lease
 */
export function hostAndPort({ address = '', port }) {
  if (!port) return address;
  const { host } = splitAddress({ address, port });
  if (isIPv6(host.split('%')[0])) return `[${host}]:${port}`;
  return /[:/]/.test(host) ? `${address} (port ${port})` : `${host}:${port}`;
}

/**
 * splitAddress returns the host and the port of a lease, like wire.SplitAddress.
 * @param {{address: string, port?: number}} lease
 */
function splitAddress({ address, port }) {
  const parts = /^(?:\[(.+)\]|([^:]*)):(\d*)$/.exec(address);
  if (!parts || (!port && Number(parts[3]) > 65535)) return { host: bareHost(address), port };
  return { host: parts[1] ?? parts[2], port: port || Number(parts[3]) };
}

/**
 * bareHost returns an IPv6 address without its brackets, and any other address unchanged.
 * @param {string} address
 */
function bareHost(address) {
  const inner = address.replace(/^\[(.*)\]$/, '$1');
  return isIPv6(inner.split('%')[0]) ? inner : address;
}

/** @param {string} address */
function isIPv6(address) {
  return /^[\da-f]*:[\da-f]*:[\da-f:.]*$/i.test(address);
}

/**
 * isHost reports whether an address is an IP address or a host name that others can dial.
 * @param {string} address
 */
function isHost(address) {
  return !/^[0.:]*$/.test(address) && (isIPv6(address) || /^[\w-]{1,63}(\.[\w-]{1,63})*\.?$/.test(address));
}

/**
 * lookupSnippets shows how Prometheus, DNS and curl find a lease.
 * @param {Lease} lease
 */
export function lookupSnippets(lease) {
  const answer = lease.certificate ? 'The response has its end record' : 'The response is the lease';
  const discoverable = /^[\w.-]{0,64}$/.test(lease.service); // A room of free text is not.
  return html`<div class="snippets">
      ${discoverable ? [snippet('In Prometheus', prometheusSentence(lease), prometheusJob(lease.service)), dnsSnippet(lease)] : ''}
      ${snippet('With curl', `${answer}, as JSON.`, curlCommand('-sS', `v1/leases/${encodeURIComponent(lease.id)}`))}
    </div>
    ${credentialsNote()}`;
}

/** @param {Lease} lease */
function prometheusSentence(lease) {
  if (lease.certificate) return 'It is no target, because its lease has ended.';
  if (!lease.port || !isHost(splitAddress(lease).host)) return 'It is no target until it registers with a host and a port.';
  if (lease.state === 'draining') return 'This job leaves it out while it is draining. Without state= it stays a target.';
  return `This job scrapes ${hostAndPort(lease)}, with the label instance="${lease.id}".`;
}

/** @param {string} service */
function prometheusJob(service) {
  return [
    'scrape_configs:',
    `  - job_name: ${JSON.stringify(service || 'rollcall')}`,
    '    http_sd_configs:',
    `      - url: ${apiURL('v1/sd/prometheus', { service, state: 'alive,held' })}`,
    '        refresh_interval: 1s',
    ...(needsToken() ? ['        authorization: {type: Bearer, credentials_file: reader.token}'] : []),
    ...(needsCA() ? ['        tls_config: {ca_file: ca.pem}'] : []),
    '    relabel_configs:',
    '      - source_labels: [__meta_rollcall_id]',
    '        target_label: instance',
  ].join('\n');
}

/** @param {Lease} lease */
function dnsSnippet(lease) {
  const { port, zone } = store.node?.dns ?? { port: 8600, zone: 'rollcall.' };
  const namespace = store.ns === 'default' ? '' : `${store.ns}.ns.`;
  const name = `${lease.service || 'SERVICE'}.service.${namespace}${zone.replace(/\.?$/, '.')}`;
  const server = location.hostname.replace(/^\[|\]$/g, '');
  // Without -q, dig would take a name that begins with a hyphen for a flag.
  const question = `${name.startsWith('-') ? '-q ' : ''}${shellQuote(name)}`;
  const { type, sentence } = dnsRecord(lease);
  let condition = '';
  if (!store.node?.dns) condition += ` The command needs a node with --dns-addr :8600, which ${store.node?.demo ? 'the demo' : 'this one'} lacks.`;
  if (store.access?.mode !== 'open') condition += ` The node's --dns-namespaces must name ${store.ns}.`;
  return snippet('In DNS', sentence + condition, `dig ${shellQuote(`@${server}`)} -p ${port} \\\n  ${question} ${type}`);
}

/**
 * dnsRecord returns the type of record to ask for, and says whether the lease has one.
 * @param {Lease} lease
 */
function dnsRecord(lease) {
  const srv = (/** @type {string} */ sentence) => ({ type: 'SRV', sentence });
  if (lease.certificate) return srv('It has no record, because its lease has ended.');
  const { host, port } = splitAddress(lease);
  if (!lease.service || !isHost(host)) return srv('It has no record until it registers with a service and a host.');
  if (lease.held_reason?.endsWith('; served while no instance is alive') && !lease.was_draining) return srv('It is held, so it has a record only while no instance is alive.');
  if (lease.state !== 'alive') return srv(`By default it is left out while it is ${lease.state}.`);
  if (port) return srv(`Its SRV record leads to ${host}, port ${port}.`);
  return { type: isIPv6(host) ? 'AAAA' : 'A', sentence: `Its address is ${host}. Without a port it has no SRV record.` };
}
