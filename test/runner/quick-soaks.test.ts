import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { until } from '../support/until.js'
import { type QuickRunOptions, runQuick, selectQuick } from './quick-soaks.js'
import type { Soak } from './soaks.js'

const SCRIPT = `
const [name, ...args] = process.argv.slice(2)
if (name === 'hangs') {
  const child = require('node:child_process').spawn('sleep', ['600'], { detached: true, stdio: 'ignore' })
  console.log(child.pid)
} else if (name === 'waits') {
  setInterval(() => {}, 1000)
} else {
  console.log('arguments:', args.join())
  process.exitCode = name === 'fails' ? 3 : 0
}`

const SOAKS: Readonly<Record<string, Soak>> = {
  fails: { checks: '', size: 'short' },
  hangs: { checks: '', size: 'short' },
  lacks: { checks: '', size: 'short', programs: ['sh', 'no-such-program'] },
  passes: { checks: '', size: 'long', quick: '2 --flag' },
  slow: { checks: '', size: 'long' },
  virtual: { checks: '', size: 'vm' },
  waits: { checks: '', size: 'short' },
}

function setUp(t: ExecutionContext) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-quick-soaks-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const script = join(dir, 'soak.cjs')
  writeFileSync(script, SCRIPT)
  const lines: string[] = []
  const defaults: QuickRunOptions = {
    script,
    logDirectory: dir,
    timeoutMs: 200_000,
    signal: new AbortController().signal,
    print: (line) => lines.push(line.replace(/ +\d+ s {2}/, ' TIME ').replace(dir, 'DIR')),
  }
  return {
    lines,
    log: (name: string): string => readFileSync(join(dir, `${name}.log`), 'utf8'),
    run: (names: string[], options: Partial<QuickRunOptions> = {}): Promise<boolean> =>
      runQuick(selectQuick(SOAKS, names), { ...defaults, ...options }),
  }
}

function isRunning(pid: number): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

test('a quick run has the short soaks and those with quick arguments, and refuses others', (t) => {
  t.deepEqual([...selectQuick(SOAKS, []).keys()], ['fails', 'hangs', 'lacks', 'passes', 'waits'])
  t.throws(() => selectQuick(SOAKS, ['virtual']), { message: /soak virtual has no quick run/ })
  t.throws(() => selectQuick(SOAKS, ['constructor']), { message: /no soak "constructor"/ })
})

test('a run continues after a failure and a missing program, and keeps the logs', async (t) => {
  const { run, lines, log } = setUp(t)
  t.false(await run(['fails', 'lacks', 'passes']))
  t.deepEqual(lines, [
    'FAILED TIME fails: exited with 3\n    arguments: ',
    'FAILED TIME lacks: not installed: no-such-program',
    'ok TIME passes 2 --flag',
    'the logs are in DIR',
    'to run those that have not passed: npm run soak -- --quick fails lacks',
    '1 passed, 2 failed',
  ])
  t.is(log('passes'), 'arguments: 2,--flag\n')
  t.true(await run(['passes']))
  t.is(lines.at(-1), '1 passed, 0 failed')
})

test('a soak is stopped at the limit', async (t) => {
  const { run, lines } = setUp(t)
  t.false(await run(['waits'], { timeoutMs: 100 }))
  t.is(lines[0], 'FAILED TIME waits: stopped after 0.1 s')
})

test('an interrupt stops the soak and what it has started, and no other soak begins', async (t) => {
  const { run, lines, log } = setUp(t)
  const interrupt = new AbortController()
  const done = run(['hangs', 'passes'], { signal: interrupt.signal })
  await until('the soak has started a process', () => log('hangs').endsWith('\n'))
  const pid = Number(log('hangs'))
  t.true(isRunning(pid))
  interrupt.abort()
  t.false(await done)
  await until('that process has ended', () => !isRunning(pid))
  t.regex(lines[0]!, /^FAILED TIME hangs: interrupted/)
  t.is(lines.at(-1), '0 passed, 1 failed')
})
