import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { run } from '../support/run.js'

const testOf = (imports: string, condition: string): string =>
  `import test from 'ava'\n${imports}\ntest('it', (t) => t.true(${condition}))`

/** In two parts, since the bundler replaces that text in this file too. */
const OWN_URL = ['import.meta', 'url'].join('.')

const SOURCES = {
  'package-lock.json': '{}',
  'proto/a.proto': 'syntax = "proto3"; enum Kind { NONE = 0; ONE = 1; }',
  'src/index.ts': "export * from './one.js'\nexport * from './two.js'\nexport * from './unused.js'",
  'src/one.ts': 'export const one: number = 1',
  'src/two.ts': 'export const two: number = 2',
  'src/unused.ts': 'export const unused = 0',
  'data/word': 'yes',
  'test/one.test.ts': testOf("import { one } from '../src/index.js'", 'one === 1'),
  'test/two.test.ts': testOf(
    "import { two } from '../src/index.js'; import { Kind } from '#proto'",
    'two === Kind.ONE + 1',
  ),
  'test/data.test.ts': testOf(
    "import { readdirSync, readFileSync } from 'node:fs'",
    `readFileSync(new URL('../../data/word', ${OWN_URL}), 'utf8') === 'yes' && readdirSync('data').length === 1`,
  ),
  'test/timer.test.ts': testOf('', '!setTimeout'),
}

/** A checkout that was never built, with this project's runner. */
function checkout(t: ExecutionContext) {
  const cwd = mkdtempSync(join(tmpdir(), 'shoal-fast-'))
  t.teardown(() => rmSync(cwd, { recursive: true }))
  symlinkSync(resolve('node_modules'), join(cwd, 'node_modules'))
  for (const path of ['scripts', 'package.json', 'tsconfig.base.json', 'test/runner', 'test/support/seed.ts'])
    cpSync(path, join(cwd, path), { recursive: true, filter: (file) => !file.endsWith('.test.ts') })
  /** All files have the same time, so only their content shows a change. */
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), text)
    utimesSync(join(cwd, path), 1, 1)
  }
  for (const [path, text] of Object.entries(SOURCES)) write(path, text)
  const fast = async (...args: string[]) => {
    const { status, stdout, stderr } = await run(process.execPath, ['scripts/test-fast.mjs', ...args], { cwd })
    const output = stdout + stderr
    return { output, result: `${status}: ${output.trimEnd().split('\n').at(-1)}`.replace(', 0 skipped', '') }
  }
  return { cwd, write, fast, changed: async () => (await fast('--changed')).result }
}

test.serial('--changed runs the files that use a changed module, until they pass', async (t) => {
  const { cwd, write, fast, changed } = checkout(t)
  t.is((await fast('one')).result, '0: 1 passed, 0 failed')
  t.is(await changed(), '0: 2 passed, 0 failed')
  t.is(await changed(), '0: 0 passed, 0 failed')

  write('src/two.ts', 'export const two: number = 3')
  const { result, output } = await fast('--changed')
  t.is(result, '1: 0 passed, 1 failed')
  t.regex(output, /test\/two\.test\.ts:3/)
  t.is(await changed(), '1: 0 passed, 1 failed')
  write('src/two.ts', SOURCES['src/two.ts'])
  t.is(await changed(), '0: 1 passed, 0 failed')

  write('src/unused.ts', "throw new Error('at load')")
  t.regex((await fast('--changed')).output, /1 of 3 files.*Error: at load.*0 passed, [1-9] failed/s)
  rmSync(join(cwd, 'src/unused.ts'))
  t.regex((await fast('--changed')).output, /Could not resolve "\.\/unused\.js".*0 passed, 1 failed/s)
  write('src/unused.ts', 'export const = 1')
  t.regex((await fast('--changed')).output, /src\/unused\.ts:1.*0 passed, 1 failed/s)
})

test.serial('bundles are used again, and changes of data, proto and the lock file are noticed', async (t) => {
  const { cwd, write, fast, changed } = checkout(t)
  const bundles = join(cwd, 'build/fast/bundles')
  const bundleTimes = () =>
    readdirSync(bundles).map((dir) => statSync(join(bundles, dir, 'build/test/one.test.js')).mtimeMs)
  await fast()
  const before = bundleTimes()
  t.is((await fast()).result, '0: 3 passed, 0 failed')
  t.deepEqual(bundleTimes(), before)

  write('data/word', 'no')
  t.is(await changed(), '1: 0 passed, 1 failed')
  write('data/word', 'yes')
  write('package-lock.json', '{ }')
  t.is(await changed(), '0: 3 passed, 0 failed')
  write('data/other', '')
  t.is(await changed(), '1: 0 passed, 1 failed')
  write('proto/a.proto', SOURCES['proto/a.proto'].replace('ONE = 1', 'ONE = 2'))
  t.is(await changed(), '1: 1 passed, 2 failed')
})

test.serial('a file fails if it starts a process or reads the output of the build through src/', async (t) => {
  const { write, fast } = checkout(t)
  write('src/one.ts', "import { spawnSync } from 'node:child_process'; export const one = 1; spawnSync('true')")
  t.regex((await fast('one')).output, /it starts true, so it is not pure: add it to NOT_PURE/)
  write('src/one.ts', "import { existsSync } from 'node:fs'; export const one = 1; existsSync('build/cli')")
  t.regex((await fast('one')).output, /it reads \S+build\/cli, so it is not pure/)
})

test.serial('an unknown option and a word that matches no pure file are errors', async (t) => {
  const { fast } = checkout(t)
  t.is((await fast('--change')).result, '1: unknown option --change; the only option is --changed')
  t.regex((await fast('timer')).result, /^1: no fast test file has timer in its path/)
})
