import { spawnSync } from 'node:child_process'
import test from 'ava'

const common = new URL('../../src/common/index.js', import.meta.url).href
const runtime = new URL('../../src/runtime/index.js', import.meta.url).href

/** A program of its own, with Node's warnings off as our own programs have them. */
const run = (code: string): { status: number | null; stdout: string; stderr: string } =>
  spawnSync(process.execPath, ['--no-warnings', '--input-type=module', '-e', code], {
    encoding: 'utf8',
    timeout: 60_000,
  })

test('a program that ends while its work still waits says so, and its status is not 0', (t) => {
  const r = run(`import { runToEnd } from '${common}'
    runToEnd('example', () => new Promise(() => {})).then(() => process.exit(0))`)
  t.is(r.status, 70)
  t.regex(r.stderr, /^example: exited before finishing/)
})

test('a program that comes to its end has the status that it gave itself, and nothing more to say', (t) => {
  const r = run(`import { runToEnd } from '${common}'
    runToEnd('example', async () => { await new Promise((r) => setTimeout(r, 5)); process.exitCode = 3 })`)
  t.like(r, { status: 3, stdout: '', stderr: '' })
})

test('a program that waits for the end of a process, and for nothing else, stays until then', (t) => {
  const wait = (watch: boolean): ReturnType<typeof run> =>
    run(`import { spawn } from 'node:child_process'
      import { native } from '${runtime}'
      const child = spawn('sleep', ['0.3'], { stdio: 'ignore' })
      child.unref()
      native().pidfdWait(child.pid, 0, ${watch}).then(() => console.log('it ended'))`)
  t.like(wait(false), { status: 0, stdout: 'it ended\n' })
  t.like(wait(true), { status: 0, stdout: '' }, 'a watch alone does not keep it')
})

test('waits for processes leave no promise in memory', (t) => {
  const r = run(`import { spawn } from 'node:child_process'
    import { queryObjects } from 'node:v8'
    import { native } from '${runtime}'
    const count = async () => {
      const children = Array.from({ length: 40 }, () => spawn('sleep', ['0.1'], { stdio: 'ignore' }))
      await Promise.all(children.map((child) => native().pidfdWait(child.pid, 0)))
      for (const child of children) child.unref()
      await new Promise((resolve) => setImmediate(resolve))
      return queryObjects(Promise, { format: 'count' })
    }
    const before = await count()
    console.log((await count()) - before)
    process.exit(0)`)
  t.regex(r.stdout, /^-?\d\n$/, r.stderr)
})

test('a program exits normally if a process that it watches ends at the same moment', (t) => {
  const r = run(`import { spawn } from 'node:child_process'
    import { native } from '${runtime}'
    const child = spawn('sleep', ['60'], { stdio: 'ignore' })
    child.unref()
    void native().pidfdWait(child.pid, 0, true)
    process.on('exit', () => {
      child.kill()
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200)
    })`)
  t.like(r, { status: 0, stderr: '' })
})
