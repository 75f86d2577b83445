// A project that has installed the client's tarball, and builds applications with it.

import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { scratch } from '../nodes.js';

const source = join(import.meta.dirname, '../../../../clientsdk/js');
const require = createRequire(join(source, 'package.json'));

/** Returns the directory of a new project. */
export function createProject() {
  const [copy, project] = ['package-', 'project-'].map((prefix) => mkdtempSync(join(scratch, prefix)));
  // Packing builds, and must not rewrite the files that make test-js reads meanwhile.
  for (const name of ['src', 'package.json', 'REACT.md']) cpSync(join(source, name), join(copy, name), { recursive: true });
  // That target also checks the types, so this build only writes the declarations.
  const config = JSON.parse(readFileSync(join(source, 'tsconfig.json'), 'utf8'));
  writeFileSync(join(copy, 'tsconfig.json'), JSON.stringify({ ...config, compilerOptions: { ...config.compilerOptions, noCheck: true } }));
  symlinkSync(join(source, 'node_modules'), join(copy, 'node_modules'));
  const tarball = execFileSync('npm', ['pack', '--silent', '--ignore-scripts=false'], { cwd: copy, encoding: 'utf8' }).trim();
  writeFileSync(join(project, 'package.json'), '{}');
  execFileSync('npm', ['install', '--silent', '--offline', '--no-audit', join(copy, tarball)], { cwd: project });
  return project;
}

const browserEntry = `
  import { StrictMode } from 'react';
  import { flushSync } from 'react-dom';
  import { createRoot, hydrateRoot } from 'react-dom/client';
  import App from './app.jsx';
  const main = document.querySelector('main');
  const app = () => <StrictMode><App {...props} /></StrictMode>;
  window.render = (changes) => flushSync(() => (Object.assign(props, changes), root.render(app())));
  if (main.hasChildNodes()) window.root = hydrateRoot(main, app());
  else (window.root = createRoot(main)).render(app());`;

const serverEntry = `
  import { renderToString } from 'react-dom/server';
  import App from './app.jsx';
  console.error = (message) => { throw new Error(message); };
  process.stdout.write(renderToString(<App {...JSON.parse(process.argv[2])} />));`;

/**
 * Bundles an application with React's development build, and returns the paths of its two scripts.
 * @param {string} project
 * @param {string} code whose default export is the application
 * @param {number} version of React
 */
export async function buildApp(project, code, version) {
  const directory = mkdtempSync(join(project, 'app-'));
  writeFileSync(join(directory, 'app.jsx'), code);
  const alias = Object.fromEntries(['react', 'react-dom'].map((name) => [name, join(import.meta.dirname, '../node_modules', version === 18 ? `${name}-18` : name)]));
  const [browser, server] = await Promise.all(
    Object.entries({ browser: browserEntry, node: serverEntry }).map(async ([platform, contents]) => {
      const outfile = join(directory, `${platform}.js`);
      await require('esbuild').build({ stdin: { contents, loader: 'jsx', resolveDir: directory }, bundle: true, jsx: 'automatic', platform, alias, outfile });
      return outfile;
    }),
  );
  return { browser, server };
}
