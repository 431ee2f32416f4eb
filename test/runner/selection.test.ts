import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test from 'ava'
import { groupByProcess, isSystemTest, longestFirst } from './selection.js'

test('a file that imports the root check or the daemon, also through other modules, is a system test', (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-selection-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const modules = {
    'a/unit.js': "import test from 'ava';\nimport { x } from '../../src/x.js';\nimport './cycle.js';",
    'a/cycle.js': "export * from './unit.js';",
    'a/direct.js': "import {\n  isRoot,\n} from '../support/root.js';",
    'a/indirect.js': "import './cycle.js';\nimport { lab } from '../b/kit.js';",
    'b/kit.js': "export { SHOALD } from '../support/programs.js';",
  }
  for (const [path, source] of Object.entries(modules)) {
    mkdirSync(dirname(join(dir, 'test', path)), { recursive: true })
    writeFileSync(join(dir, 'test', path), source)
  }
  t.deepEqual(
    Object.keys(modules).filter((path) => isSystemTest(join(dir, 'test', path))),
    ['a/direct.js', 'a/indirect.js', 'b/kit.js'],
  )
})

test('the longest files start first, and every file starts once', (t) => {
  const paths = (...names: string[]): string[] => names.map((name) => `build/test/${name}.test.js`)
  t.deepEqual(
    longestFirst(paths('api/unrecorded', 'integration/attach', 'integration/kernels', 'new/kernels')),
    paths('integration/kernels', 'integration/attach', 'api/unrecorded', 'new/kernels'),
  )
})

test('a file that changes the state of its process, also in a helper, does not share it', (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-selection-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const modules = {
    'a.js': "if (process.env.TZ === 'UTC') run();",
    'b.js': "process.env['TZ'] = 'UTC';",
    'c.js': "import './b.js';",
    'd.js': 'Store.prototype.put = put;',
    'e.js': "import './a.js';",
  }
  for (const [name, source] of Object.entries(modules)) writeFileSync(join(dir, name), source)
  const paths = (...names: string[]): string[] => names.map((name) => join(dir, name))
  t.deepEqual(groupByProcess(paths(...Object.keys(modules))), [
    paths('a.js', 'e.js'),
    paths('b.js'),
    paths('c.js'),
    paths('d.js'),
  ])
})
