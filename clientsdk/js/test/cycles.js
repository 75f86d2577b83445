// Fails if the modules in src import each other in a cycle. Imports of types count.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import typescript from 'typescript';

const checked = new Set();

function visit(file, importers) {
  assert(!importers.includes(file), `import cycle: ${[...importers.slice(importers.indexOf(file)), file].join(' -> ')}`);
  if (checked.has(file)) return;
  checked.add(file);
  for (const { fileName } of typescript.preProcessFile(readFileSync(join(import.meta.dirname, '../src', file), 'utf8')).importedFiles) {
    if (fileName.startsWith('.')) visit(join(file, '..', fileName.replace(/\.js$/, '.ts')), [...importers, file]);
  }
}

for (const entry of ['index.ts', 'node/index.ts', 'react/index.ts']) visit(entry, []);
